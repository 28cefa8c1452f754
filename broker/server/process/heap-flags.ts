/**
 * How the broker's own process keeps its heap. V8's defaults let it grow to twice what it needs before it looks for
 * garbage, which for a process of many short-lived buffers is a hundred MiB of nothing.
 *
 * - The young generation is half of V8's, and its garbage is collected by the thread that makes it: helpers take
 *   processors from the token workers.
 * - No object literal is made in the old generation. V8 would decide so, for good, by one collection that found many requests
 *   under way; such an object keeps its whole request, and full collections come up to four times as often.
 * - The old generation is collected when it has grown by half.
 *
 * bench/memory.md has what that comes to.
 *
 * Its children are started with flags of their own (hsm-adapters/processes/isolation.ts).
 */

import { MALLOC_THRESHOLDS } from '../../../hsm-adapters/processes/modest-memory.ts';

export const HEAP_FLAGS: readonly string[] = [
  '--max-semi-space-size=16',
  '--no-parallel-scavenge',
  '--no-allocation-site-pretenuring',
  '--heap-growing-percent=50',
];

/** For the type stripper, which every thread loads from sources: it is not optimised, and what it leaves is collected. */
const SOURCE_FLAGS = import.meta.url.endsWith('.ts') ? ['--liftoff-only', '--expose-gc'] : [];

/** An arena for each thread would keep what the busiest moment of each has freed: compilers, the reader of a policy. */
export const HEAP_ENVIRONMENT: Readonly<Record<string, string>> = {
  MALLOC_ARENA_MAX: '1',
  ...MALLOC_THRESHOLDS,
};

/** Set while the program starts itself again: whatever becomes of the flags, it does so once. */
const MARK = 'LASTMILE_HEAP_FLAGS';

interface Startable {
  readonly execPath: string;
  readonly execArgv: readonly string[];
  readonly argv: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  /** Absent where the system cannot do that. Does not return. */
  readonly execve?: ((file: string, args: readonly string[], env: NodeJS.ProcessEnv) => void) | undefined;
  emitWarning?(warning: string): void;
}

/**
 * Replaces the program by itself with `HEAP_FLAGS` and `HEAP_ENVIRONMENT`, which V8 and glibc read when they start. The
 * process stays the same, with its id, its parent and its standard streams. What it was started with of the same names
 * stands. Call it before anything is opened.
 *
 * Returns when the flags are in force, or cannot be.
 */
export function keepHeapModest(program: Startable): void {
  const { execPath, execArgv, argv, env, execve } = program;
  const isMarked = env[MARK] !== undefined;
  delete env[MARK];
  // Node has marked the sockets of systemd close-on-exec by now: they would be lost. The unit names all this itself.
  if (env['LISTEN_FDS'] !== undefined) return;
  const missing = missingHeapFlags(program);
  // Cached code is not covered by the recorded software digest, so the broker restarts without the cache.
  const { NODE_COMPILE_CACHE: compileCache, ...inherited } = env;
  const isInForce =
    missing.length === 0 &&
    compileCache === undefined &&
    Object.keys(HEAP_ENVIRONMENT).every((name) => name in env);
  if (isInForce || isMarked || execve === undefined) return;
  try {
    execve(execPath, [execPath, ...execArgv, ...missing, ...argv.slice(1)], {
      ...HEAP_ENVIRONMENT,
      ...inherited,
      [MARK]: '1',
    });
  } catch (error) {
    // More memory is no reason not to serve.
    program.emitWarning?.(`the heap is not kept modest: ${error instanceof Error ? error.message : error}`);
  }
}

export function missingHeapFlags({ execArgv, env }: Pick<Startable, 'execArgv' | 'env'>): readonly string[] {
  const given = new Set([...execArgv, ...(env['NODE_OPTIONS'] ?? '').split(/\s+/)].map(flagName));
  return [...HEAP_FLAGS, ...SOURCE_FLAGS].filter((flag) => !given.has(flagName(flag)));
}

/** V8 takes underscores for dashes. */
function flagName(flag: string): string {
  return flag.replace(/=.*$/s, '').replaceAll('_', '-');
}
