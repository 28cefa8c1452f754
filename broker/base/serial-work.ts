/** Provides the serial queue for asynchronous work. It imports nothing, because the SDK and child processes load it. */

/** Runs tasks with the same key one at a time, in submission order. A task that rejects does not stop later ones. */
export class SerialWork {
  /** The last task queued for each key. These promises never reject. */
  readonly #last = new Map<string, Promise<void>>();

  /**
   * Queues `work`, which never starts before this returns. It may therefore queue more work, or clear a field that
   * holds its own result. If the caller ignores a rejection, Node reports it as unhandled.
   */
  async enqueue<T>(work: () => Promise<T>, about = ''): Promise<T> {
    const before = this.#last.get(about) ?? Promise.resolve();
    return await this.#track(about, before.then(work));
  }

  /** Starts `work` before returning if the key is idle, and otherwise queues it. An ignored rejection is not reported. */
  inTurn<T>(about: string, work: () => Promise<T>): Promise<T> {
    const before = this.#last.get(about);
    return this.#track(about, before === undefined ? work() : before.then(work));
  }

  get isDone(): boolean {
    return this.#last.size === 0;
  }

  /** Resolves when all tasks queued so far have finished. Never rejects. */
  async settled(): Promise<void> {
    await Promise.all(this.#last.values());
  }

  #track<T>(about: string, result: Promise<T>): Promise<T> {
    const end = result.then(
      () => undefined,
      () => undefined,
    );
    this.#last.set(about, end);
    void end.then(() => {
      if (this.#last.get(about) === end) this.#last.delete(about);
    });
    return result;
  }
}
