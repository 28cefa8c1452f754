/** Watches files, and tells when any of them holds something else. */

import { type FSWatcher, watch } from 'node:fs';
import { stat } from 'node:fs/promises';
import { type FileContent, readContent } from './file-content.ts';
import { pathWay } from './path-way.ts';

export interface WatchedFilesOptions {
  /** Read together: a change of one shows all of them as they are then. */
  readonly paths: readonly string[];
  /** Of each; a larger one counts as one that cannot be read. */
  readonly maxBytes: number;
  /** In place of `readContent`. Files without `sha256` are compared by `problem`. */
  readonly read?: ((path: string) => FileContent) | undefined;
  /** SHA-256 in hex by path, of what the caller has read before: other content is a change. */
  readonly known?: ReadonlyMap<string, string> | undefined;
  /**
   * Some of them hold something else than at the last call, or can be read no more, or again. One call at a time. When it
   * rejects, what it was shown counts as not seen: it is called again at the next look.
   */
  readonly changed?: ((files: readonly FileContent[]) => void | Promise<void>) | undefined;
  /** After every look, whether anything has changed or not. For what depends on the time as well. */
  readonly looked?: ((files: readonly FileContent[]) => void) | undefined;
  /** Told of what makes changes be noticed later than they could be, and of errors of the two above. */
  readonly onTrouble: (message: string, error: unknown) => void;
  readonly intervalMs?: number | undefined;
  /** `fs.watch`, but for tests. */
  readonly watchDirectory?: typeof watch | undefined;
}

/** Where no event comes (network file systems, mounts over a file), a change is seen after so long. */
const INTERVAL_MS = 10_000;
/** Who writes a file, or two that belong together, is seen several times; reading begins when it has been quiet so long … */
const QUIET_MS = 50;
/** … and at the latest so long after the first event. */
const LATEST_MS = 1_000;
/** A way that changes again and again while it is followed is looked at again at the next interval. */
const MAX_TURNS = 8;

/**
 * Notices when files change by what is in them, however that came about: written in place, replaced by another file, by
 * a symbolic link of the way that points elsewhere (as a kubelet swaps `..data`), by a directory put in another's place,
 * gone and come back.
 *
 * Events of every directory on the way only say when to look; what decides is the content. A look at intervals finds
 * what no event told of.
 */
export class WatchedFiles {
  readonly #options: WatchedFilesOptions;
  readonly #known: Map<string, string>;
  /** By directory, device and inode: another directory under the same path needs another watcher. */
  readonly #watchers = new Map<string, { watcher: FSWatcher | undefined; names: ReadonlySet<string> }>();
  #timer: NodeJS.Timeout | undefined;
  #interval: NodeJS.Timeout | undefined;
  #firstEvent = 0;
  #running: Promise<void> = Promise.resolve();
  #next: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: WatchedFilesOptions) {
    this.#options = options;
    this.#known = new Map(options.known);
  }

  /** Resolves when the files have been looked at and everything on the way to them is watched. */
  start(): Promise<void> {
    this.#interval ??= setInterval(() => void this.look(), this.#options.intervalMs ?? INTERVAL_MS).unref();
    return this.look();
  }

  /**
   * Looks now. Resolves when whatever was in the files when this was called has been seen, and `changed`, if there was
   * something to tell, has ended. Does not reject.
   */
  look(): Promise<void> {
    // One that runs may have read already.
    this.#next ??= this.#running.then(() => {
      this.#next = undefined;
      this.#running = this.#lookOnce();
      return this.#running;
    });
    return this.#next;
  }

  /** The next look calls `changed`, whatever it finds. */
  forget(): void {
    this.#known.clear();
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#interval);
    clearTimeout(this.#timer);
    for (const { watcher } of this.#watchers.values()) watcher?.close();
    this.#watchers.clear();
  }

  async #lookOnce(): Promise<void> {
    if (this.#isClosed) return;
    const { paths, maxBytes, changed, looked, onTrouble, read } = this.#options;
    try {
      await this.#watchWays();
    } catch (error) {
      onTrouble('directories of watched files cannot be looked at', error);
    }
    // After the watchers are there: what changes from now on is an event.
    const files = await Promise.all(paths.map((path) => read?.(path) ?? readContent(path, maxBytes)));
    if (this.#isClosed) return;
    try {
      if (files.some((file) => this.#known.get(file.path) !== stateOf(file))) {
        await changed?.(files);
        for (const file of files) this.#known.set(file.path, stateOf(file));
      }
      if (!this.#isClosed) looked?.(files);
    } catch (error) {
      onTrouble('what a watched file says was not taken up', error);
    }
  }

  /** Watches every directory on the ways, as they are now. */
  async #watchWays(): Promise<void> {
    for (let turn = 0; turn < MAX_TURNS; turn++) {
      const wanted = await this.#directories();
      if (this.#isClosed) return;
      const isAll = [...wanted.keys()].every((key) => this.#watchers.has(key));
      for (const [key, { watcher }] of this.#watchers) {
        if (wanted.has(key)) continue;
        watcher?.close();
        this.#watchers.delete(key);
      }
      for (const [key, { directory, names }] of wanted) {
        const known = this.#watchers.get(key);
        if (known === undefined) this.#watchers.set(key, { watcher: this.#watcher(key, directory), names });
        else known.names = names;
      }
      // A way may have become another one before its new directories were watched.
      if (isAll) return;
    }
  }

  /** What decides which files the paths mean: names, by the directory in which they stand. */
  async #directories(): Promise<Map<string, { directory: string; names: Set<string> }>> {
    const names = new Map<string, Set<string>>();
    for (const path of this.#options.paths) {
      for (const { directory, name } of (await pathWay(path)).steps) {
        const known = names.get(directory) ?? new Set();
        names.set(directory, known.add(name));
      }
    }
    const found = new Map<string, { directory: string; names: Set<string> }>();
    for (const [directory, here] of names) {
      const key = await identityOf(directory);
      if (key !== undefined) found.set(`${directory} ${key}`, { directory, names: here });
    }
    return found;
  }

  #watcher(key: string, directory: string): FSWatcher | undefined {
    const { onTrouble, watchDirectory = watch } = this.#options;
    try {
      const watcher = watchDirectory(directory, { persistent: false }, (_event, name) => {
        // Without a name it may have been one of ours.
        if (name === null || this.#watchers.get(key)?.names.has(name) !== false) this.#lookSoon();
      });
      watcher.on('error', (error) => {
        watcher.close();
        onTrouble(`${directory} is not watched any more`, error);
      });
      return watcher;
    } catch (error) {
      // As when the system allows no more watchers, or this user may not read the directory: the interval is left.
      onTrouble(`${directory} cannot be watched, so that changes are seen later`, error);
      return undefined;
    }
  }

  #lookSoon(): void {
    if (this.#isClosed) return;
    const now = performance.now();
    if (this.#timer === undefined) this.#firstEvent = now;
    clearTimeout(this.#timer);
    const left = Math.max(0, this.#firstEvent + LATEST_MS - now);
    this.#timer = setTimeout(
      () => {
        this.#timer = undefined;
        void this.look();
      },
      Math.min(QUIET_MS, left),
    ).unref();
  }
}

function stateOf({ sha256, problem }: FileContent): string {
  return sha256 === '' ? problem : sha256;
}

async function identityOf(directory: string): Promise<string | undefined> {
  try {
    const { dev, ino } = await stat(directory, { bigint: true });
    return `${dev} ${ino}`;
  } catch (error) {
    // It has just gone: the directory above tells when it comes back.
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}
