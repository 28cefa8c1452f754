import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { HEAP_ENVIRONMENT, HEAP_FLAGS, reexecWithHeapFlags } from './heap-flags.ts';

const FOR_SOURCES = ['--liftoff-only', '--expose-gc'];

type Replacement = { file: string; args: readonly string[]; env: NodeJS.ProcessEnv };

/** Returns the execve call for these arguments, if any, and the remaining environment. */
function replaced(
  execArgv: readonly string[],
  env: NodeJS.ProcessEnv = {},
): { readonly by: Replacement | undefined; readonly env: NodeJS.ProcessEnv } {
  let by: Replacement | undefined;
  reexecWithHeapFlags({
    execPath: '/bin/node',
    execArgv,
    argv: ['/bin/node', 'main.js', 'serve'],
    env,
    execve: (file, args, environment) => {
      by = { file, args, env: environment };
    },
  });
  return { by, env };
}

describe('reexecWithHeapFlags', () => {
  it('re-executes with the missing flags added to the original arguments', () => {
    const { by } = replaced(['--disable-sigusr1', HEAP_FLAGS[0]!], { PATH: '/bin' });
    expect(by?.file).toBe('/bin/node');
    expect(by?.args).toEqual([
      '/bin/node',
      '--disable-sigusr1',
      HEAP_FLAGS[0],
      ...HEAP_FLAGS.slice(1),
      ...FOR_SOURCES,
      'main.js',
      'serve',
    ]);
    expect(by?.env).toMatchObject({ ...HEAP_ENVIRONMENT, PATH: '/bin' });
  });

  it('restarts the process to add missing memory-tuning environment variables, keeping those that the operator set', () => {
    const { by } = replaced([...HEAP_FLAGS, ...FOR_SOURCES], { MALLOC_ARENA_MAX: '4' });
    expect(by?.env).toMatchObject({ ...HEAP_ENVIRONMENT, MALLOC_ARENA_MAX: '4' });
  });

  it('re-executes with NODE_COMPILE_CACHE removed from the environment', () => {
    const { by } = replaced([...HEAP_FLAGS, ...FOR_SOURCES], {
      ...HEAP_ENVIRONMENT,
      NODE_COMPILE_CACHE: '/c',
    });
    expect(by?.env).toMatchObject(HEAP_ENVIRONMENT);
    expect(by?.env).not.toHaveProperty('NODE_COMPILE_CACHE');
  });

  it('re-executes only once, and removes the environment variable that records the re-execution', () => {
    const { by } = replaced([]);
    const again = replaced([], { ...by!.env });
    expect(again.by).toBeUndefined();
    expect(again.env).toEqual(HEAP_ENVIRONMENT);
  });

  it("keeps the operator's values for the same flags, including those in NODE_OPTIONS", () => {
    const { by } = replaced(['--max_semi_space_size=64'], { NODE_OPTIONS: '--heap-growing-percent=100' });
    expect(by?.args).toEqual([
      '/bin/node',
      '--max_semi_space_size=64',
      '--no-parallel-scavenge',
      '--no-allocation-site-pretenuring',
      '--no-memory-reducer',
      ...FOR_SOURCES,
      'main.js',
      'serve',
    ]);
  });

  it('continues with a warning if execve fails', () => {
    const warnings: string[] = [];
    const env: NodeJS.ProcessEnv = {};
    reexecWithHeapFlags({
      execPath: '/bin/node',
      execArgv: [],
      argv: [],
      env,
      execve: () => {
        throw new Error('execve failed: ENOENT');
      },
      emitWarning: (warning) => warnings.push(warning),
    });
    expect(warnings).toEqual(['the memory-saving heap flags could not be applied: execve failed: ENOENT']);
    expect(env).toEqual({});
  });

  it('does not re-execute Node if the heap flags are already set or execve is unavailable', () => {
    expect(replaced([...HEAP_FLAGS, ...FOR_SOURCES], { ...HEAP_ENVIRONMENT }).by).toBeUndefined();
    const program = { execPath: '/bin/node', execArgv: [], argv: [], env: {} };
    expect(() => reexecWithHeapFlags(program)).not.toThrow();
  });
});

it('the process keeps its PID, standard streams and exit code when it re-executes itself with V8 heap flags', () => {
  const module = fileURLToPath(new URL('heap-flags.ts', import.meta.url));
  const program = `
    import { readSync } from 'node:fs';
    const { reexecWithHeapFlags } = await import(${JSON.stringify(module)});
    const before = process.env.PID_BEFORE;
    if (before === undefined) process.env.PID_BEFORE = String(process.pid);
    reexecWithHeapFlags(process);
    const typed = Buffer.alloc(5);
    readSync(0, typed);
    console.log(JSON.stringify([process.pid === Number(before), process.execArgv, String(typed)]));
    process.exitCode = 3;
  `;
  const run = () =>
    execFileSync(process.execPath, ['--input-type=module', '-e', program], {
      input: 'hello',
      env: { PATH: process.env['PATH'] },
      stdio: ['pipe', 'pipe', 'inherit'],
    });
  try {
    run();
    expect.unreachable();
  } catch (error) {
    const { status, stdout } = error as { status: number; stdout: Buffer };
    expect(status).toBe(3);
    const [isSame, execArgv, typed] = JSON.parse(String(stdout)) as [boolean, string[], string];
    expect(isSame).toBe(true);
    expect(execArgv).toEqual(expect.arrayContaining([...HEAP_FLAGS]));
    expect(typed).toBe('hello');
  }
});
