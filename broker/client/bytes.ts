/** Gives the client's byte results a `toString` that accepts an encoding. */

/**
 * A `Uint8Array` whose `toString('base64')`, or any other encoding, works as on a `Buffer`. Copies and views of it, as
 * from `slice`, ignore the encoding.
 */
export type Bytes = Uint8Array & {
  // The parameters are optional, so that any Uint8Array is assignable, as in a user's fake client.
  toString(encoding?: BufferEncoding, start?: number, end?: number): string;
};

function toText(this: Uint8Array, encoding?: BufferEncoding, start?: number, end?: number): string {
  if (typeof encoding !== 'string') return Uint8Array.prototype.toString.call(this);
  return Buffer.from(this.buffer, this.byteOffset, this.byteLength).toString(encoding, start, end);
}

/** A subclass or an enumerable property would make a result unequal to a plain array of the same bytes. */
const TO_STRING: PropertyDescriptor = { value: toText, writable: true, configurable: true };

/** Copies the bytes, because protobufjs returns a view into the whole received message. */
export function copiedBytes(view: Uint8Array): Bytes {
  return Object.defineProperty(new Uint8Array(view), 'toString', TO_STRING);
}

/** Returns an array with a buffer of its own, unlike `Buffer.concat`. */
export function joinedBytes(pieces: readonly Uint8Array[]): Bytes {
  const whole = new Uint8Array(pieces.reduce((sum, { length }) => sum + length, 0));
  let offset = 0;
  for (const piece of pieces) {
    whole.set(piece, offset);
    offset += piece.length;
  }
  return Object.defineProperty(whole, 'toString', TO_STRING);
}
