/**
 * Lets tests kill a worker or a broker at any moment. Otherwise a kill during a login can empty SoftHSM2's token file:
 * see kill-safe-softhsm.c. It does not protect packaged brokers, or tokens with `deep_bind`.
 */

import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** Compiles the library, and makes the brokers of the run's build preload it. */
export function buildKillSafeSoftHsm(cache: string): void {
  if (process.platform !== 'linux') return;
  const source = join(import.meta.dirname, 'kill-safe-softhsm.c');
  execFileSync('cc', ['-shared', '-fPIC', '-o', join(cache, 'kill-safe-softhsm.so'), source]);
  const main = join(cache, 'build/broker/main.js');
  const prelude = `\n(${preloadKillSafeSoftHsm})(${JSON.stringify(cache)});\n`;
  writeFileSync(
    main,
    readFileSync(main, 'utf8').replace('\n', () => prelude),
  );
}

/**
 * Preloads the library into the workers and p11-kit servers that this process starts. A token's `environment` may not
 * set LD_PRELOAD. This function is copied into the build as text, so it uses no imports.
 */
export function preloadKillSafeSoftHsm(cache: string): void {
  const library = `${cache}/kill-safe-softhsm.so`;
  const { prototype } = process.getBuiltinModule('node:child_process').ChildProcess;
  if (library in prototype || !process.getBuiltinModule('node:fs').existsSync(library)) return;
  const spawn = Reflect.get(prototype, 'spawn');
  Object.assign(prototype, {
    [library]: true,
    spawn(options: { args: string[]; envPairs: string[] }) {
      const loadsModule = /^p11-kit |"role":"token-worker"/.test(options.args.join(' '));
      if (loadsModule && options.envPairs.some((pair) => pair.startsWith('SOFTHSM2_CONF=')))
        options.envPairs.push(`LD_PRELOAD=${library}`);
      return spawn.call(this, options);
    },
  });
}
