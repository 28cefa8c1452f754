/**
 * Sets V8 and malloc options that reduce the broker process's memory use. By default V8 lets the heap grow to twice its
 * live size before collecting, which wastes about 100 MiB in a process with many short-lived buffers.
 *
 * - The young generation is half its default size and is collected on the allocating thread, because helper threads
 *   would take CPU time from the token workers.
 * - Pretenuring is disabled. One collection that finds many requests in flight would make V8 allocate their object
 *   literals in the old generation permanently. Each such object retains its request, which makes full collections up
 *   to four times as frequent.
 * - The old generation is collected when it has grown by 50%.
 *
 * A completed request should leave only its cached response, about 600 bytes, in the old generation; the benchmark's
 * `--profile broker` prints this. These add to it unseen by a CPU profile: a function expression assigned to a property,
 * a `Map` with high turnover (use `TransientMap`), and `String(number)`. Reuse buffers that live for a second or more,
 * because only a full collection frees them. Each child runs one after loading, which frees 7 to 10 MiB in about 40 ms.
 *
 * docs/reference/performance.md has the memory figures. Child processes have their own flags
 * (hsm-adapters/processes/isolation.ts).
 */

import { KEEP_HEAP_WHEN_IDLE, MALLOC_THRESHOLDS } from '../../../hsm-adapters/processes/memory-tuning.ts';

export const HEAP_FLAGS: readonly string[] = [
  '--max-semi-space-size=16',
  '--no-parallel-scavenge',
  '--no-allocation-site-pretenuring',
  '--heap-growing-percent=50',
  KEEP_HEAP_WHEN_IDLE,
];

/** From source, every thread loads Node's type stripper. These flags skip optimising it and let it be collected. */
const SOURCE_FLAGS = import.meta.url.endsWith('.ts') ? ['--liftoff-only', '--expose-gc'] : [];

/** Uses a single malloc arena, because per-thread arenas would each retain their peak usage. */
export const HEAP_ENVIRONMENT: Readonly<Record<string, string>> = {
  MALLOC_ARENA_MAX: '1',
  ...MALLOC_THRESHOLDS,
};

/** Set across the re-exec, so that it happens at most once even if the flags do not take effect. */
const REEXEC_MARKER = 'LASTMILE_HEAP_FLAGS';

interface Startable {
  readonly execPath: string;
  readonly execArgv: readonly string[];
  readonly argv: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  /** Never returns. Absent on platforms without `execve`. */
  readonly execve?: ((file: string, args: readonly string[], env: NodeJS.ProcessEnv) => void) | undefined;
  emitWarning?(warning: string): void;
}

/**
 * Re-executes in the same process, because V8 and glibc read these settings only at startup. Existing settings win.
 * Call this before opening anything. Returns only if the settings are already active or cannot be applied.
 */
export function reexecWithHeapFlags(program: Startable): void {
  const { execPath, execArgv, argv, env, execve } = program;
  const isMarked = env[REEXEC_MARKER] !== undefined;
  delete env[REEXEC_MARKER];
  // A re-exec would lose systemd's sockets, which Node marks close-on-exec. The unit sets these options itself.
  if (env['LISTEN_FDS'] !== undefined) return;
  const missing = missingHeapFlags(program);
  // Cached code is not covered by the recorded software digest, so the broker restarts without the cache.
  const { NODE_COMPILE_CACHE: compileCache, ...inherited } = env;
  const isActive =
    missing.length === 0 &&
    compileCache === undefined &&
    Object.keys(HEAP_ENVIRONMENT).every((name) => name in env);
  if (isActive || isMarked || execve === undefined) return;
  try {
    execve(execPath, [execPath, ...execArgv, ...missing, ...argv.slice(1)], {
      ...HEAP_ENVIRONMENT,
      ...inherited,
      [REEXEC_MARKER]: '1',
    });
  } catch (error) {
    // Higher memory use should not prevent startup.
    program.emitWarning?.(
      `the memory-saving heap flags could not be applied: ${error instanceof Error ? error.message : error}`,
    );
  }
}

export function missingHeapFlags({ execArgv, env }: Pick<Startable, 'execArgv' | 'env'>): readonly string[] {
  const given = new Set([...execArgv, ...(env['NODE_OPTIONS'] ?? '').split(/\s+/)].map(flagName));
  return [...HEAP_FLAGS, ...SOURCE_FLAGS].filter((flag) => !given.has(flagName(flag)));
}

/** V8 treats underscores and dashes in flag names as equivalent. */
function flagName(flag: string): string {
  return flag.replace(/=.*$/s, '').replaceAll('_', '-');
}
