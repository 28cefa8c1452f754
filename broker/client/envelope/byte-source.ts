/** Reads a stream in pieces of a requested size, through one buffer that is reused while no caller has a part of it. */

export class ByteSource {
  readonly #chunks: AsyncIterator<Uint8Array> | undefined;
  /** The unread bytes lie between `#start` and `#end`. */
  #buffer: Buffer = Buffer.alloc(0);
  #start = 0;
  #end = 0;
  /** True once `read` or `peek` has returned a part of the buffer, which must then never be overwritten. */
  #isShared = false;
  #hasEnded = false;

  /** @param stream may overwrite a chunk once the next one is requested */
  constructor(stream?: AsyncIterable<Uint8Array>) {
    this.#chunks = stream?.[Symbol.asyncIterator]();
  }

  static of(bytes: Uint8Array): ByteSource {
    const source = new ByteSource();
    source.#buffer = Buffer.from(bytes);
    source.#end = bytes.length;
    return source;
  }

  /** Returns the next `size` bytes, or fewer at the end of the stream. They never change. */
  async read(size: number): Promise<Buffer> {
    const piece = await this.peek(size);
    this.#start += piece.length;
    return piece;
  }

  /** Like `read`, but does not consume the bytes. */
  async peek(size: number): Promise<Buffer> {
    await this.#fill(size);
    this.#isShared = true;
    return this.#unread(size);
  }

  /** Like `read`, but allocates nothing. `use` must not keep the piece, which is valid only until it returns. */
  async lend<T>(size: number, use: (piece: Buffer, isLast: boolean) => T): Promise<T> {
    await this.#fill(size + 1);
    const piece = this.#unread(size);
    this.#start += piece.length;
    return use(piece, this.#start === this.#end);
  }

  /** Lends the rest of the stream to `use`, in pieces of any size, without copying them. */
  async lendRest(use: (piece: Uint8Array) => void): Promise<void> {
    let piece: Uint8Array | undefined = this.#unread(Infinity);
    this.#start = this.#end;
    for (; piece !== undefined; piece = await this.#next()) use(piece);
  }

  /** Ends the stream, even if it was not read to its end. */
  async close(): Promise<void> {
    await this.#chunks?.return?.();
  }

  #unread(size: number): Buffer {
    return this.#buffer.subarray(this.#start, Math.min(this.#start + size, this.#end));
  }

  async #fill(size: number): Promise<void> {
    while (this.#end - this.#start < size) {
      const chunk = await this.#next();
      if (chunk === undefined) return;
      if (this.#end + chunk.length > this.#buffer.length) this.#makeRoom(chunk.length);
      this.#buffer.set(chunk, this.#end);
      this.#end += chunk.length;
    }
  }

  async #next(): Promise<Uint8Array | undefined> {
    if (this.#chunks === undefined || this.#hasEnded) return undefined;
    const next = await this.#chunks.next();
    this.#hasEnded = next.done === true;
    return this.#hasEnded ? undefined : next.value;
  }

  #makeRoom(size: number): void {
    const unread = this.#unread(Infinity);
    const needed = unread.length + size;
    if (this.#isShared || needed > this.#buffer.length) {
      // Doubling keeps the copying linear if the chunks are small.
      this.#buffer = Buffer.allocUnsafeSlow(2 * needed);
      this.#isShared = false;
    }
    this.#start = 0;
    this.#end = unread.copy(this.#buffer);
  }
}
