/** Loads the chunks of a build's CommonJS bundle of the commands through V8's code cache. */

import { hash } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { cachedDataVersionTag, setFlagsFromString } from 'node:v8';
import { Script } from 'node:vm';
import { CacheDirectory } from './cache-directory.ts';

/** The root of the build or clone. */
export const ROOT: string = fileURLToPath(new URL('../../../', import.meta.url));
/** Relative to the root of a build. */
export const CACHED_BUNDLE = 'broker/commands';
const CACHE = 'code-cache';

export class CachedBundle {
  readonly #directory: string;
  readonly #cache: CacheDirectory | undefined;
  readonly #modules = new Map<string, { exports: unknown }>();
  readonly #requireOutside: NodeJS.Require;

  constructor(root: string) {
    this.#directory = join(root, CACHED_BUNDLE);
    this.#cache = CacheDirectory.open(join(root, CACHE), statSync(this.#directory).uid);
    this.#requireOutside = createRequire(`${this.#directory}/`);
  }

  /** @param specifier `./NAME.cjs` for a chunk, or else a built-in module or a package */
  readonly require = (specifier: string): unknown => {
    if (!specifier.startsWith('./')) return this.#requireOutside(specifier);
    const file = join(this.#directory, specifier);
    const loaded = this.#modules.get(file);
    if (loaded !== undefined) return loaded.exports;
    const module = { exports: {} };
    this.#modules.set(file, module);
    this.#compile(file).runInThisContext()(module.exports, this.require, module, file, this.#directory);
    return module.exports;
  };

  /** Fills the cache for every command, and runs none. */
  compileAll(): void {
    for (const name of readdirSync(this.#directory)) this.#compile(join(this.#directory, name));
  }

  #compile(filename: string): Script {
    const code = readFileSync(filename);
    const source = `(function (exports, require, module, __filename, __dirname) {${code}\n})`;
    const cache = this.#cache;
    if (cache === undefined) return new Script(source, { filename });
    // V8 compares only the length of the source.
    const name = `${hash('sha256', code)}-${cachedDataVersionTag()}`;
    const cachedData = cache.read(name);
    if (cachedData !== undefined) {
      const script = new Script(source, { filename, cachedData });
      if (script.cachedDataRejected !== true) return script;
    }
    if (!cache.isWritable) return new Script(source, { filename });
    const script = compileEagerly(source, filename);
    cache.write(name, script.createCachedData());
    return script;
  }
}

/** By default, V8 compiles a function at its first call, and the cache would lack nearly all of them. */
function compileEagerly(source: string, filename: string): Script {
  setFlagsFromString('--no-lazy');
  try {
    return new Script(source, { filename });
  } finally {
    setFlagsFromString('--lazy');
  }
}
