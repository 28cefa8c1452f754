/** Receives the calls of the approvers' pages from a control gateway and sends one response to each. */

import { MAX_FRAME_BYTES } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { commandName } from '../../../base/command-hint.ts';
import {
  MAX_PAGE_BODY_BYTES,
  PAGE_CALLS,
  type PageCall,
  type PageResponse,
} from '../../../proto/page-calls.ts';
import { ProtocolError } from './listener-process.ts';

/** Higher than a correct gateway's limit in ../child/pages.ts. */
const MAX_WAITING = 128;
const MAX_CALL_BYTES = 6 * MAX_PAGE_BODY_BYTES + 4096;

export class PageCallHandler {
  readonly #onPage: (call: PageCall) => Promise<PageResponse>;
  readonly #send: (id: number, answer: Buffer) => void;
  /** Replaced when the process restarts, so responses to the old process's calls are dropped. */
  #waiting = new Set<number>();

  constructor(onPage: (call: PageCall) => Promise<PageResponse>, send: (id: number, answer: Buffer) => void) {
    this.#onPage = onPage;
    this.#send = send;
  }

  call(id: number, payload: Buffer): void {
    const waiting = this.#waiting;
    if (waiting.has(id)) throw new ProtocolError('page call id is already in use');
    if (waiting.size >= MAX_WAITING) throw new ProtocolError('too many page calls in flight');
    const call = readPageCall(payload);
    waiting.add(id);
    this.#onPage(call)
      .catch(
        (): PageResponse => ({
          ok: false,
          reason: 'unavailable',
          message: 'internal error: see the broker’s operational log',
        }),
      )
      .then((answer) => {
        if (waiting.delete(id) && waiting === this.#waiting) this.#send(id, encode(answer));
      });
  }

  ended(): void {
    this.#waiting = new Set();
  }
}

function readPageCall(payload: Buffer): PageCall {
  if (payload.length > MAX_CALL_BYTES) throw new ProtocolError('page call is too long');
  let parsed: unknown;
  try {
    parsed = JSON.parse(payload.toString('utf8'));
  } catch (cause) {
    throw new ProtocolError('page call is not JSON', { cause });
  }
  const { name, peer, signIn, body } = (parsed ?? {}) as Record<string, unknown>;
  const known = PAGE_CALLS.find((candidate) => candidate === name);
  if (
    known === undefined ||
    typeof peer !== 'string' ||
    peer.length > 64 ||
    typeof body !== 'string' ||
    Buffer.byteLength(body) > MAX_PAGE_BODY_BYTES ||
    (signIn !== undefined && (typeof signIn !== 'string' || signIn.length > 64))
  ) {
    throw new ProtocolError('page call is malformed');
  }
  return { name: known, peer, signIn, body };
}

function encode(answer: PageResponse): Buffer {
  const bytes = Buffer.from(JSON.stringify(answer));
  if (bytes.length + 64 < MAX_FRAME_BYTES) return bytes;
  const tooLong: PageResponse = {
    ok: false,
    reason: 'unavailable',
    message: `the response is too large for this page: use ${commandName('approvals')}`,
  };
  return Buffer.from(JSON.stringify(tooLong));
}
