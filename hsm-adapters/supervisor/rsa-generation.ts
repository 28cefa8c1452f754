/** Marks a token as busy before it generates an RSA key, so that key use can move to other tokens. */

import type { AdministrationRequest } from '../protocol/worker-frames.ts';
import type { Administer } from './remote-administration.ts';
import type { Decode, RequestTable } from './request-table.ts';

/** Bounds the wait for in-flight operations, because a token with a key's only replica may never become idle. */
const IDLE_WAIT_MS = 250;
const READ_ONLY: readonly AdministrationRequest['op'][] = ['bind', 'release', 'list', 'inspect'];

/** RSA generation takes up to ten minutes, and many devices serve nothing else meanwhile. */
export class RsaGenerationTracker {
  readonly #requests: RequestTable;
  readonly #administer: Administer;
  #rsaKeys = 0;

  constructor(requests: RequestTable, administer: Administer) {
    this.#requests = requests;
    this.#administer = administer;
  }

  get isGeneratingKey(): boolean {
    return this.#rsaKeys > 0;
  }

  /** Sends an administration request. Before RSA key generation, it lets in-flight operations finish. */
  async administer<T>(request: AdministrationRequest, decode: Decode<T>): Promise<T> {
    if (!generatesRsaKey(request)) return await this.#administer(request, decode);
    this.#rsaKeys += 1;
    try {
      if (this.#requests.operations > 0) await this.#requests.untilNoOperations(IDLE_WAIT_MS);
      return await this.#administer(request, decode);
    } finally {
      this.#rsaKeys -= 1;
    }
  }
}

export function changesToken({ op }: AdministrationRequest): boolean {
  return !READ_ONLY.includes(op);
}

export function generatesKey({ op }: AdministrationRequest): boolean {
  return op === 'generate' || op === 'generate-replicated' || op === 'open-replica-transport';
}

function generatesRsaKey(request: AdministrationRequest): boolean {
  return request.op === 'generate' || request.op === 'generate-replicated'
    ? request.object.spec.type === 'rsa'
    : request.op === 'open-replica-transport';
}
