/** Key administration that keeps a token from all else for long: it is told beforehand, so that key use can go elsewhere. */

import type { AdministrationRequest } from '../protocol/worker-frames.ts';
import type { Administer } from './remote-administration.ts';
import type { Decode, RequestTable } from './request-table.ts';

/** A token that is the only one with some key goes on being asked, and never runs empty. */
const RUN_EMPTY_MS = 250;

/**
 * A worker administers on its main thread (`TokenObjects` says why), and meanwhile neither begins an operation nor answers one.
 * An RSA key takes from a tenth of a second to a minute; all else takes milliseconds.
 */
export class Occupation {
  readonly #requests: RequestTable;
  readonly #administer: Administer;
  #rsaKeys = 0;

  constructor(requests: RequestTable, administer: Administer) {
    this.#requests = requests;
    this.#administer = administer;
  }

  /** See `TokenAdapter.isOccupied`. */
  get isOccupied(): boolean {
    return this.#rsaKeys > 0;
  }

  /** Before an RSA key is made, the operations that the worker has are given time to end. */
  async administer<T>(request: AdministrationRequest, decode: Decode<T>): Promise<T> {
    if (!makesRsaKey(request)) return await this.#administer(request, decode);
    this.#rsaKeys += 1;
    try {
      if (this.#requests.operations > 0) await this.#requests.untilNoOperations(RUN_EMPTY_MS);
      return await this.#administer(request, decode);
    } finally {
      this.#rsaKeys -= 1;
    }
  }
}

function makesRsaKey(request: AdministrationRequest): boolean {
  return request.op === 'generate' || request.op === 'generate-replicated'
    ? request.object.spec.type === 'rsa'
    : request.op === 'open-replica-transport';
}
