/** Requests the signatures of one checksum list, and sends the list itself only to a broker that lacks it. */

import { hash } from 'node:crypto';
import { copiedBytes } from '../../client/bytes.ts';
import type { CallOptions, LastmileClient, Signed } from '../../client/client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { SignRequest } from '../../proto/gen/lastmile/v1/SignRequest.ts';
import type { SignResponse__Output } from '../../proto/gen/lastmile/v1/SignResponse.ts';

export class ListSigner {
  /** In hex. */
  readonly sha256: string;
  readonly #client: Pick<LastmileClient, 'call'>;
  readonly #list: Buffer;
  #isKept = false;

  constructor(client: Pick<LastmileClient, 'call'>, list: Buffer) {
    this.sha256 = hash('sha256', list);
    this.#client = client;
    this.#list = list;
  }

  async sign(request: SignRequest, options: CallOptions): Promise<Signed> {
    if (this.#isKept) {
      try {
        return await this.#send({ ...request, manifest: Buffer.from(this.sha256, 'hex') }, options);
      } catch (error) {
        // The broker has restarted or dropped the list, or another member has answered.
        if (!(error instanceof LastmileError) || error.reason !== 'REQUEST_INVALID') throw error;
        this.#isKept = false;
      }
    }
    return await this.#send({ ...request, manifest: this.#list }, options);
  }

  async #send(request: SignRequest, options: CallOptions): Promise<Signed> {
    const message: object = await this.#client.call('Sign', request, options);
    const { signature, version, log, manifestKept } = message as SignResponse__Output;
    if (!log) throw new CliError(EXIT.failed, 'the broker returned no audit log position');
    this.#isKept = manifestKept;
    return {
      signature: copiedBytes(signature),
      version,
      log: { origin: log.origin, leafIndex: log.leafIndex },
    };
  }
}
