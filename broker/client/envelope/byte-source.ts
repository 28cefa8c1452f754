/** Reads a stream in pieces of a requested size, through one buffer that is reused while no caller has a part of it. */

const EMPTY = Buffer.alloc(0);

export class ByteSource {
  readonly #chunks: AsyncIterator<Uint8Array> | undefined;
  /** The unread bytes lie between `#start` and `#end`. */
  #buffer: Buffer = EMPTY;
  #start = 0;
  #end = 0;
  /** True once `read` or `peek` has returned a part of the buffer, which must then never be overwritten. */
  #isShared = false;
  /** The bytes of the stream's current chunk that follow those in the buffer. */
  #chunk: Uint8Array = EMPTY;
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

  /** The number of bytes that can be read without waiting for the stream. */
  get available(): number {
    return this.#end - this.#start + this.#chunk.length;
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
  async lend<T>(size: number, use: (piece: Uint8Array, isLast: boolean) => T): Promise<T> {
    if (this.#start === this.#end && this.#chunk.length > size) return use(this.#take(size), false);
    await this.#fill(size);
    const piece = this.#unread(size);
    this.#start += piece.length;
    return use(piece, this.#start === this.#end && !(await this.#hasChunk()));
  }

  /** Lends the rest of the stream to `use`, in pieces of any size, without copying them. */
  async lendRest(use: (piece: Uint8Array) => void): Promise<void> {
    use(this.#unread(Infinity));
    this.#start = this.#end;
    while (await this.#hasChunk()) use(this.#take(Infinity));
  }

  /** Ends the stream, even if it was not read to its end. */
  async close(): Promise<void> {
    await this.#chunks?.return?.();
  }

  #unread(size: number): Buffer {
    return this.#buffer.subarray(this.#start, Math.min(this.#start + size, this.#end));
  }

  async #fill(size: number): Promise<void> {
    while (this.#end - this.#start < size && (await this.#hasChunk())) {
      const chunk = this.#take(size - (this.#end - this.#start));
      if (this.#end + chunk.length > this.#buffer.length) this.#makeRoom(chunk.length);
      this.#buffer.set(chunk, this.#end);
      this.#end += chunk.length;
    }
  }

  #take(size: number): Uint8Array {
    const piece = this.#chunk.subarray(0, size);
    this.#chunk = this.#chunk.subarray(piece.length);
    return piece;
  }

  /** Requests the next chunk if the current one is used up. Returns false at the end of the stream. */
  async #hasChunk(): Promise<boolean> {
    while (this.#chunk.length === 0) {
      if (this.#chunks === undefined || this.#hasEnded) return false;
      const next = await this.#chunks.next();
      this.#hasEnded = next.done === true;
      if (!this.#hasEnded) this.#chunk = next.value;
    }
    return true;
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
