import {
  type AppendFile,
  type DurableFile,
  type Storage,
  StorageError,
} from '../../../broker/audit/write/storage.ts';

export type StepKind =
  'create' | 'append' | 'sync' | 'close' | 'rename' | 'remove' | 'makeDirectory' | 'syncDirectory';

export interface Step {
  /** The zero-based position among all mutating operations. */
  readonly index: number;
  readonly kind: StepKind;
  readonly path: string;
}

/**
 * `refuse` and `no-space` fail a step with no effect. `half` applies half of it, where possible, and fails.
 * `report-failed` applies it and fails. `crash-before` and `crash-after` simulate a power loss.
 */
export type Fault = 'refuse' | 'half' | 'report-failed' | 'no-space' | 'crash-before' | 'crash-after';

/**
 * The data that survives a power loss: only synced data (`promised`), everything (`all`), the first half of each file's
 * unsynced bytes (`torn`), or the second half if the file had preallocated space (`scattered`).
 */
export type Survival = 'promised' | 'all' | 'torn' | 'scattered';

const RESERVED_BYTES = 100;

class File {
  readonly id = crypto.randomUUID();
  bytes: Buffer = Buffer.alloc(0);
  durable: Buffer = Buffer.alloc(0);
  /** Set after a failed write or sync. Syncing the file again is misuse. */
  isSpoiled = false;
  /** The number of preallocated zero bytes after the end of the data. */
  reserved = 0;
  get isSynced(): boolean {
    return this.bytes.equals(this.durable);
  }
}

class Directory {
  readonly id = crypto.randomUUID();
  entries = new Map<string, File | Directory>();
  durable = new Map<string, File | Directory>();
}

/**
 * Storage that fails on demand, and keeps across a crash exactly the data that `Storage` guarantees.
 *
 * It also detects misuse: syncing or appending to a file after a failure, renaming an unsynced file, and changing a
 * published tile. It throws and records each case in `misuse`, which a test checks at the end.
 */
export class FakeStorage implements Storage {
  #root = new Directory();
  readonly steps: Step[] = [];
  readonly misuse: string[] = [];
  /** Chooses the fault, if any, for each step. */
  fault: (step: Step) => Fault | undefined = () => undefined;
  /** The maximum total size of all files, in bytes. */
  capacity = Number.POSITIVE_INFINITY;
  #held: Promise<void> | undefined;
  #onHeldSync: (() => void) | undefined;
  #isDead = false;
  #die: () => void = () => undefined;
  /** Resolves on a simulated power loss. */
  readonly crashed: Promise<void> = new Promise((resolve) => {
    this.#die = resolve;
  });

  /** Returns the storage as the next process finds it. This instance stops responding. */
  afterCrash(survival: Survival): FakeStorage {
    this.#isDead = true;
    return this.copy(survival);
  }

  /** Returns a point-in-time copy. */
  copy(survival: Survival = 'all'): FakeStorage {
    const next = new FakeStorage();
    next.#root = surviving(this.#root, survival);
    return next;
  }

  /** Stalls every sync until `release`. `reached` resolves once one is waiting. */
  holdSyncs(): { reached: Promise<void>; release: () => void } {
    let release: () => void = () => undefined;
    this.#held = new Promise((resolve) => {
      release = () => {
        this.#held = undefined;
        resolve();
      };
    });
    const reached = new Promise<void>((resolve) => {
      this.#onHeldSync = resolve;
    });
    return { reached, release };
  }

  /** Returns every file, so that a test can inspect or modify it. */
  files(): Map<string, Buffer> {
    const found = new Map<string, Buffer>();
    const walk = (directory: Directory, prefix: string): void => {
      for (const [name, node] of directory.entries) {
        if (node instanceof File) found.set(prefix + name, node.bytes);
        else walk(node, `${prefix}${name}/`);
      }
    };
    walk(this.#root, '');
    return found;
  }

  /** Modifies a file out of band. Returning undefined deletes it. */
  tamper(path: string, change: (bytes: Buffer) => Buffer | undefined): void {
    const [directory, name] = this.#parent(path);
    const file = directory.entries.get(name);
    if (!(file instanceof File)) throw new Error(`no file ${path} to tamper with`);
    const changed = change(Buffer.from(file.bytes));
    if (changed === undefined) {
      directory.entries.delete(name);
      directory.durable.delete(name);
    } else {
      file.bytes = changed;
      file.durable = changed;
    }
  }

  async create(path: string): Promise<AppendFile> {
    const file = new File();
    await this.#step('create', path, () => {
      const [directory, name] = this.#parent(path);
      if (directory.entries.has(name)) throw new StorageError('exists', path);
      directory.entries.set(name, file);
    });
    return new FakeFile(this, file, path);
  }

  /** Preallocates space until the file is closed. */
  reserve(path: string, bytes: number): void {
    const file = this.#find(path);
    if (file instanceof File) file.reserved = bytes;
  }

  /** Keeps write and sync as two steps, because even a single system call can fail between them. */
  async createDurable(path: string): Promise<DurableFile> {
    const file = await this.create(path);
    this.reserve(path, RESERVED_BYTES);
    return {
      append: async (bytes) => {
        await file.append(bytes);
        await file.sync();
      },
      close: async () => {
        await file.close();
        this.reserve(path, 0);
      },
    };
  }

  async read(path: string): Promise<Uint8Array> {
    await this.#alive();
    const node = this.#find(path);
    if (!(node instanceof File)) throw new StorageError('not-found', path);
    return Buffer.concat([node.bytes, Buffer.alloc(node.reserved)]);
  }

  async rename(from: string, to: string): Promise<void> {
    await this.#step('rename', to, () => {
      const [source, fromName] = this.#parent(from);
      const [target, toName] = this.#parent(to);
      const file = source.entries.get(fromName);
      if (!(file instanceof File)) throw new StorageError('not-found', from);
      if (!file.isSynced || file.isSpoiled)
        this.#tellOff(`${from} was renamed to ${to} before it was synced`);
      const old = target.entries.get(toName);
      if (to.startsWith('tile/') && old instanceof File && !old.bytes.equals(file.bytes))
        this.#tellOff(`${to} changed`);
      source.entries.delete(fromName);
      target.entries.set(toName, file);
    });
  }

  async remove(path: string): Promise<void> {
    await this.#step('remove', path, () => {
      const [directory, name] = this.#parent(path);
      directory.entries.delete(name);
    });
  }

  async removeDirectory(path: string): Promise<void> {
    if ((await this.list(path)).length > 0) this.#tellOff(`${path} is not empty`);
    await this.remove(path);
  }

  async makeDirectory(path: string): Promise<void> {
    await this.#step('makeDirectory', path, () => {
      const [directory, name] = this.#parent(path);
      if (!directory.entries.has(name)) directory.entries.set(name, new Directory());
    });
  }

  async syncDirectory(path: string): Promise<void> {
    await this.#hold();
    await this.#step('syncDirectory', path, () => {
      const node = this.#find(path);
      if (!(node instanceof Directory)) throw new StorageError('not-found', path);
      node.durable = new Map(node.entries);
    });
  }

  async list(path: string): Promise<string[]> {
    await this.#alive();
    const node = this.#find(path);
    return node instanceof Directory ? [...node.entries.keys()] : [];
  }

  async identify(path: string): Promise<string | undefined> {
    await this.#alive();
    return this.#find(path)?.id;
  }

  async freeBytes(): Promise<number> {
    await this.#alive();
    return this.capacity - this.#usedBytes();
  }

  async appendTo(file: File, path: string, bytes: Uint8Array): Promise<void> {
    if (file.isSpoiled) this.#tellOff(`${path} was appended to after it failed`);
    const whole = Buffer.concat([file.bytes, bytes]);
    await this.#step(
      'append',
      path,
      () => {
        if (this.#usedBytes() + bytes.length > this.capacity) {
          file.isSpoiled = true;
          throw new StorageError('no-space', path);
        }
        file.bytes = whole;
      },
      () => {
        file.bytes = whole.subarray(0, whole.length - (bytes.length >> 1));
      },
      file,
    );
  }

  async sync(file: File, path: string): Promise<void> {
    if (file.isSpoiled) this.#tellOff(`${path} was synced after it failed`);
    await this.#hold();
    await this.#step(
      'sync',
      path,
      () => {
        file.durable = file.bytes;
      },
      () => {
        file.durable = file.bytes.subarray(0, (file.durable.length + file.bytes.length) >> 1);
      },
      file,
    );
  }

  async closeFile(path: string): Promise<void> {
    await this.#step('close', path, () => undefined);
  }

  async #step(
    kind: StepKind,
    path: string,
    effect: () => void,
    half: () => void = () => undefined,
    file?: File,
  ): Promise<void> {
    await this.#alive();
    const step: Step = { index: this.steps.length, kind, path };
    this.steps.push(step);
    const fault = this.fault(step);
    // Respond asynchronously, as a disk does.
    await new Promise((resolve) => setImmediate(resolve));
    await this.#alive();
    if (fault === undefined) return effect();
    if (fault === 'crash-before' || fault === 'crash-after') {
      if (fault === 'crash-after') effect();
      this.#isDead = true;
      this.#die();
      return await this.#alive();
    }
    if (fault === 'report-failed') effect();
    if (fault === 'half') half();
    if (file !== undefined) file.isSpoiled = true;
    throw new StorageError(fault === 'no-space' ? 'no-space' : 'failed', `${path}: ${kind}: ${fault}`);
  }

  /** Never resolves after a crash. */
  async #alive(): Promise<void> {
    if (this.#isDead) await new Promise(() => undefined);
  }

  async #hold(): Promise<void> {
    if (this.#held === undefined) return;
    this.#onHeldSync?.();
    await this.#held;
  }

  #tellOff(message: string): never {
    this.misuse.push(message);
    throw new Error(`misuse of storage: ${message}`);
  }

  #usedBytes(): number {
    let sum = 0;
    for (const bytes of this.files().values()) sum += bytes.length;
    return sum;
  }

  #find(path: string): File | Directory | undefined {
    if (path === '.') return this.#root;
    let node: File | Directory | undefined = this.#root;
    for (const name of path.split('/')) node = node instanceof Directory ? node.entries.get(name) : undefined;
    return node;
  }

  #parent(path: string): [Directory, string] {
    const at = path.lastIndexOf('/');
    const directory = at < 0 ? this.#root : this.#find(path.slice(0, at));
    if (!(directory instanceof Directory)) throw new StorageError('not-found', path);
    return [directory, path.slice(at + 1)];
  }
}

class FakeFile implements AppendFile {
  readonly #storage: FakeStorage;
  readonly #file: File;
  readonly #path: string;

  constructor(storage: FakeStorage, file: File, path: string) {
    this.#storage = storage;
    this.#file = file;
    this.#path = path;
  }

  async append(bytes: Uint8Array): Promise<void> {
    await this.#storage.appendTo(this.#file, this.#path, Buffer.from(bytes));
  }

  async sync(): Promise<void> {
    await this.#storage.sync(this.#file, this.#path);
  }

  async close(): Promise<void> {
    await this.#storage.closeFile(this.#path);
  }
}

function surviving(directory: Directory, survival: Survival): Directory {
  const copy = new Directory();
  // `torn` models a common write order: new directory entries reach the disk, but only half of their data and no
  // removals.
  const names = {
    promised: directory.durable,
    all: directory.entries,
    torn: new Map([...directory.durable, ...directory.entries]),
    scattered: new Map([...directory.durable, ...directory.entries]),
  }[survival];
  for (const [name, node] of names) {
    if (node instanceof Directory) {
      copy.entries.set(name, surviving(node, survival));
    } else {
      const file = new File();
      const unsynced = node.bytes.length - node.durable.length;
      if (survival === 'promised') file.bytes = node.durable;
      else if (survival === 'all') file.bytes = node.bytes;
      else if (survival === 'scattered' && node.reserved > 0) {
        file.bytes = Buffer.from(node.bytes);
        file.bytes.fill(0, node.durable.length, node.durable.length + (unsynced >> 1));
      } else file.bytes = node.bytes.subarray(0, node.durable.length + (unsynced >> 1));
      file.durable = file.bytes;
      file.reserved = node.reserved;
      copy.entries.set(name, file);
    }
  }
  copy.durable = new Map(copy.entries);
  return copy;
}
