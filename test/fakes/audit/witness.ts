import { generateKeyPairSync, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { parseTreeHead, type TreeHead, verifyCheckpoint } from '../../../broker/audit/tlog/checkpoint.ts';
import { decodeBase64, equalHashes, TlogError } from '../../../broker/audit/tlog/hash.ts';
import {
  ED25519_COSIGNATURE,
  formatKeyOfType,
  makeVerifierKey,
  parseNote,
  parseVerifierKey,
  type VerifierKey,
} from '../../../broker/audit/tlog/note.ts';
import { verifyConsistency } from '../../../broker/audit/tlog/proof.ts';

/** A witness (c2sp.org/tlog-witness) that keeps its state in memory: called directly, or over HTTP after `listen`. */
export class FakeWitness {
  readonly name: string;
  readonly key: VerifierKey;
  readonly vkey: string;
  /** The last tree that it cosigned, by origin. */
  readonly trees = new Map<string, TreeHead>();
  /** The vkeys of the logs that it knows. Undefined: any log, since a new instance has no key before it runs. */
  logKeys: readonly string[] | undefined;
  /** Answers 503. */
  isDown = false;
  url = '';
  readonly #pair = generateKeyPairSync('ed25519');
  readonly #server = createServer((request, response) => {
    text(request)
      .then((sent) => {
        const isKnown = request.method === 'POST' && request.url === '/add-checkpoint';
        const { status, body } = isKnown ? this.addCheckpoint(sent) : { status: 404, body: '' };
        response
          .writeHead(status, { 'content-type': status === 409 ? 'text/x.tlog.size' : 'text/plain' })
          .end(body);
      })
      .catch((error: unknown) => response.writeHead(400).end(String(error)));
  });

  constructor(name = 'witness.example/w1') {
    this.name = name;
    const publicKey = this.#pair.publicKey.export({ format: 'der', type: 'spki' }).subarray(-32);
    this.key = makeVerifierKey(name, publicKey, ED25519_COSIGNATURE);
    this.vkey = formatKeyOfType(this.key, ED25519_COSIGNATURE);
  }

  async listen(): Promise<this> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    this.url = `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
    return this;
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }

  /** The line to append to a signed checkpoint. Checks and remembers nothing. */
  cosign(checkpoint: string, seconds = Math.floor(Date.now() / 1000)): string {
    const time = Buffer.alloc(8);
    time.writeBigUInt64BE(BigInt(seconds));
    const message = Buffer.from(`cosignature/v1\ntime ${seconds}\n${parseNote(checkpoint).text}`);
    const signature = sign(null, message, this.#pair.privateKey);
    return `\u2014 ${this.name} ${Buffer.concat([this.key.noteKeyId, time, signature]).toString('base64')}\n`;
  }

  addCheckpoint(request: string): { status: number; body: string } {
    if (this.isDown) return { status: 503, body: '' };
    const split = request.indexOf('\n\n');
    const [old, ...proof] = request.slice(0, split).split('\n');
    const checkpoint = request.slice(split + 2);
    const head = parseTreeHead(parseNote(checkpoint).text);
    try {
      if (this.logKeys !== undefined) verifyCheckpoint(checkpoint, this.logKeys.map(parseVerifierKey));
    } catch (error) {
      if (!(error instanceof TlogError)) throw error;
      return { status: 403, body: error.message };
    }
    const oldSize = Number(old!.slice('old '.length));
    if (oldSize > head.treeSize) return { status: 400, body: '' };
    const last = this.trees.get(head.origin);
    const conflict = { status: 409, body: `${last?.treeSize ?? 0}\n` };
    if (oldSize !== (last?.treeSize ?? 0)) return conflict;
    if (last?.treeSize === head.treeSize && !equalHashes(last.rootHash, head.rootHash)) return conflict;
    if (
      last !== undefined &&
      !verifyConsistency(oldSize, head.treeSize, last.rootHash, head.rootHash, proof.map(decodeBase64))
    )
      return { status: 422, body: '' };
    this.trees.set(head.origin, head);
    return { status: 200, body: this.cosign(checkpoint) };
  }
}

/** A tlog-policy file by which `threshold` of them are a quorum. */
export function witnessPolicyText(
  witnesses: readonly Pick<FakeWitness, 'name' | 'vkey' | 'url'>[],
  threshold = witnesses.length,
): string {
  const lines = witnesses.map(({ name, vkey, url }) => `witness ${name} ${vkey} ${url}\n`).join('');
  return `${lines}group enough ${threshold} ${witnesses.map(({ name }) => name).join(' ')}\nquorum enough\n`;
}
