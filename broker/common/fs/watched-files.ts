/** Watches files for content changes. */

import { type FSWatcher, watch } from 'node:fs';
import { stat } from 'node:fs/promises';
import { SerialWork } from '../../base/serial-work.ts';
import { type FileContent, readContent } from './file-content.ts';
import { resolvePathSteps } from './path-resolution.ts';

export interface WatchedFilesOptions {
  /** These files are read together. If one changes, the callback gets the current content of all. */
  readonly paths: readonly string[];
  /** Size limit per file. A larger file counts as unreadable. */
  readonly maxBytes: number;
  /** Replaces `readContent`. Results with an empty `sha256` are compared by `problem`. */
  readonly read?: ((path: string) => FileContent) | undefined;
  /** The SHA-256 (hex), by path, of content that the caller has already read. Any other content counts as a change. */
  readonly known?: ReadonlyMap<string, string> | undefined;
  /** Also called when readability changes. Calls never overlap, and a rejected one is repeated at the next check. */
  readonly changed?: ((files: readonly FileContent[]) => void | Promise<void>) | undefined;
  /** Called after every check, even without a change, for logic that also depends on time. */
  readonly looked?: ((files: readonly FileContent[]) => void) | undefined;
  /** Receives errors from the two callbacks above, and problems that delay change detection. */
  readonly onError: (message: string, error: unknown) => void;
  readonly intervalMs?: number | undefined;
  readonly watchDirectory?: typeof watch | undefined;
}

/** The polling interval, for changes that produce no event (network file systems, mounts over a file). */
const INTERVAL_MS = 10_000;
/** The debounce delay. Writing a file, or two related files, produces several events. */
const DEBOUNCE_MS = 50;
/** The maximum debounce delay, counted from the first event. */
const MAX_DEBOUNCE_MS = 1_000;
/** Limits the attempts to watch a path whose resolution keeps changing. The next poll tries again. */
const MAX_WATCH_ATTEMPTS = 8;

/**
 * Detects any content change: a write, a rename, a retargeted link (as when a kubelet swaps `..data`), a replaced
 * directory, or re-creation. Events from every directory that a path resolves through only trigger a comparison of the
 * content. Polling finds the changes that produce no event.
 */
export class WatchedFiles {
  readonly #options: WatchedFilesOptions;
  readonly #known: Map<string, string>;
  /** Keyed by path, device and inode, because a replaced directory needs a new watcher. */
  readonly #watchers = new Map<string, { watcher: FSWatcher | undefined; names: ReadonlySet<string> }>();
  #timer: NodeJS.Timeout | undefined;
  #interval: NodeJS.Timeout | undefined;
  #firstEvent = 0;
  readonly #checks = new SerialWork();
  #next: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: WatchedFilesOptions) {
    this.#options = options;
    this.#known = new Map(options.known);
  }

  /** Resolves once the watchers are installed and the first check has finished. */
  start(): Promise<void> {
    this.#interval ??= setInterval(() => void this.poll(), this.#options.intervalMs ?? INTERVAL_MS).unref();
    return this.poll();
  }

  /** Resolves once a check that began after this call has finished, including `changed`. Never rejects. */
  poll(): Promise<void> {
    // A check in progress may already have read the files, so queue another.
    this.#next ??= this.#checks.enqueue(() => {
      this.#next = undefined;
      return this.#checkOnce();
    });
    return this.#next;
  }

  /** Makes the next check call `changed` unconditionally. */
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

  async #checkOnce(): Promise<void> {
    if (this.#isClosed) return;
    const { paths, maxBytes, changed, looked, onError, read } = this.#options;
    try {
      await this.#updateWatchers();
    } catch (error) {
      onError('cannot examine the directories of watched files', error);
    }
    // Read after installing the watchers, so that any later change produces an event.
    const files = await Promise.all(paths.map((path) => read?.(path) ?? readContent(path, maxBytes)));
    if (this.#isClosed) return;
    try {
      if (files.some((file) => this.#known.get(file.path) !== stateOf(file))) {
        await changed?.(files);
        for (const file of files) this.#known.set(file.path, stateOf(file));
      }
      if (!this.#isClosed) looked?.(files);
    } catch (error) {
      onError('a change to a watched file was not applied', error);
    }
  }

  async #updateWatchers(): Promise<void> {
    for (let attempt = 0; attempt < MAX_WATCH_ATTEMPTS; attempt++) {
      const wanted = await this.#directories();
      if (this.#isClosed) return;
      const isStable = [...wanted.keys()].every((key) => this.#watchers.has(key));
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
      // Repeat until stable: a path may have been redirected before its new directories were watched.
      if (isStable) return;
    }
  }

  /** Returns the directories that the paths resolve through, each with the names that matter in it. */
  async #directories(): Promise<Map<string, { directory: string; names: Set<string> }>> {
    const names = new Map<string, Set<string>>();
    for (const path of this.#options.paths) {
      for (const { directory, name } of (await resolvePathSteps(path)).steps) {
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
    const { onError, watchDirectory = watch } = this.#options;
    try {
      const watcher = watchDirectory(directory, { persistent: false }, (_event, name) => {
        // An event without a name may concern a watched file.
        if (name === null || this.#watchers.get(key)?.names.has(name) !== false) this.#scheduleCheck();
      });
      watcher.on('error', (error) => {
        watcher.close();
        onError(`${directory} is no longer watched`, error);
      });
      return watcher;
    } catch (error) {
      // For example, the system's watcher limit is reached or the directory is unreadable. Polling still works.
      onError(`${directory} cannot be watched, so changes are detected by polling only`, error);
      return undefined;
    }
  }

  #scheduleCheck(): void {
    if (this.#isClosed) return;
    const now = performance.now();
    if (this.#timer === undefined) this.#firstEvent = now;
    clearTimeout(this.#timer);
    const left = Math.max(0, this.#firstEvent + MAX_DEBOUNCE_MS - now);
    this.#timer = setTimeout(
      () => {
        this.#timer = undefined;
        void this.poll();
      },
      Math.min(DEBOUNCE_MS, left),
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
    // The directory was just removed. Its parent's watcher fires when it reappears.
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}
