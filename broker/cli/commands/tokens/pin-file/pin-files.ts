/** Keeps a token's PIN file, and the files beside it that record an unfinished change. Each write is durable. */

import { constants, existsSync } from 'node:fs';
import { lstat, open, readdir, rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { createFile, isLeftover, replaceFile, syncDirectory } from '../../../../common/fs/replace-file.ts';
import { hasPin, MAX_PIN_BYTES } from './new-pin.ts';

export class PinFiles {
  /** The real path of the token's `pin`. */
  readonly current: string;
  /** Has the new PIN from before the token gets it until the broker has logged in with it from `current`. */
  readonly staged: string;
  /** Exists while the command, and not the operator, has drained the token. */
  readonly #drained: string;

  constructor(current: string) {
    this.current = current;
    this.staged = `${current}.changing`;
    this.#drained = `${current}.drained`;
  }

  get isStaged(): boolean {
    return existsSync(this.staged);
  }

  get hasDrained(): boolean {
    return existsSync(this.#drained);
  }

  async has(file: 'current' | 'staged', pin: string): Promise<boolean> {
    await using handle = await open(this[file], constants.O_RDONLY | constants.O_NOFOLLOW);
    const { buffer, bytesRead } = await handle.read(Buffer.alloc(MAX_PIN_BYTES + 1));
    const isSame = hasPin(buffer.subarray(0, bytesRead), pin);
    buffer.fill(0);
    return isSame;
  }

  /** Either file gets the owner and mode of `current`, so that the same users can read it. */
  async write(file: 'current' | 'staged', pin: string): Promise<void> {
    await replaceFile(this[file], pin, { like: await lstat(this.current), throughLink: false });
  }

  async noteDrain(): Promise<void> {
    await createFile(this.#drained, '');
  }

  forgetDrain(): Promise<void> {
    return this.#remove(this.#drained);
  }

  removeStaged(): Promise<void> {
    return this.#remove(this.staged);
  }

  /** Removes the temporary copies of a PIN that a killed write left. */
  async removeLeftovers(): Promise<void> {
    const directory = dirname(this.current);
    const own = [this.current, this.staged].map((path) => basename(path));
    for (const name of await readdir(directory)) {
      if (isLeftover(name, (file) => own.includes(file))) await rm(join(directory, name));
    }
  }

  async #remove(file: string): Promise<void> {
    await rm(file, { force: true });
    await syncDirectory(dirname(file));
  }
}
