/** Decodes untrusted CBOR (RFC 8949) with cborg, and adds a nesting limit and strings of indefinite length. */

import { decode, Token, Tokenizer, Type } from 'cborg';
import { Failure } from '../../common/errors/failure.ts';

/** A Nitro document has three arrays and maps. Limiting their number also limits the decoder's recursion. */
const MAX_CONTAINERS = 16;
const OPTIONS = { useMaps: true, rejectDuplicateMapKeys: true, allowIndefinite: true };
const INDEFINITE_BYTES = 0x5f;
const INDEFINITE_TEXT = 0x7f;
const BREAK = 0xff;

const FAULTS = [
  [/repeat map key/, 'it has a duplicate map key'],
  [/too many terminals/, 'it has trailing bytes'],
  [/too many containers/, `it is nested too deeply, or has more than ${MAX_CONTAINERS} arrays and maps`],
  [/not enough|did not find/, 'it is truncated'],
] as const;

class BoundedTokenizer extends Tokenizer {
  #containers = 0;

  override next(): Token {
    const head = this.data[this._pos];
    if (head === INDEFINITE_BYTES) return new Token(Type.bytes, Buffer.concat(this.#chunks(Type.bytes)));
    if (head === INDEFINITE_TEXT) return new Token(Type.string, this.#chunks(Type.string).join(''));
    const token = super.next();
    if ((token.type === Type.array || token.type === Type.map) && ++this.#containers > MAX_CONTAINERS)
      throw new Error('too many containers');
    return token;
  }

  #chunks<Chunk>(type: Type): Chunk[] {
    const chunks: Chunk[] = [];
    for (this._pos++; this.data[this._pos] !== BREAK;) {
      const token = super.next();
      if (token.type !== type) throw new Error('a chunk has the wrong type');
      chunks.push(token.value);
    }
    this._pos++;
    return chunks;
  }
}

/** Maps become `Map`s, and tags are refused. @throws Failure EVIDENCE_INVALID, which never quotes the input */
export function decodeCbor(bytes: Uint8Array, what: string): unknown {
  try {
    return decode(bytes, { ...OPTIONS, tokenizer: new BoundedTokenizer(bytes, OPTIONS) });
  } catch (cause) {
    const fault = FAULTS.find(([pattern]) => pattern.test(String(cause)))?.[1] ?? 'it is malformed';
    throw new Failure('EVIDENCE_INVALID', `${what} is not valid CBOR: ${fault}`, { cause });
  }
}
