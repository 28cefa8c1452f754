/** A stock gRPC client, configured as docs/reference/api.md says. It takes a driver's `sign`, `decrypt` and `close`. */

import { randomBytes } from 'node:crypto';
import { Client, credentials } from '@grpc/grpc-js';
import { unaryMethod } from '../../../broker/client/unary-method.ts';
import { rawCall } from '../../fakes/instance/instance-clients.ts';
import { type Site, spiffeId } from '../harness/site.ts';

const METHODS = { sign: unaryMethod('KeyUse', 'Sign'), decrypt: unaryMethod('KeyUse', 'Decrypt') };
const BYTES = ['message', 'ciphertext', 'associatedData'];
/** The service configuration's timeout is shorter, and so applies. */
const DEADLINE_MS = 28_000;

function checkServerIdentity(_host: string, { subjectaltname = '' }): Error | undefined {
  if (subjectaltname === `URI:${spiffeId('lastmile/broker')}`) return undefined;
  return new Error(`not the broker: ${subjectaltname}`);
}

export class StockClient {
  readonly #channel: Client;

  /** @param identity a name that `site.addIdentity` has created */
  constructor(site: Site, identity: string, port: number) {
    const files = ['svid/svid_bundle.pem', `client/${identity}_key.pem`, `client/${identity}.pem`];
    const [bundle, key, certificate] = files.map((file) => site.read(`.lastmile/${file}`));
    const tls = credentials.createSsl(bundle, key, certificate, { checkServerIdentity });
    this.#channel = new Client(`127.0.0.1:${port}`, tls, {
      'grpc.service_config': site.guide('docs/reference/api.md').take('Retries and keepalive'),
      // TLS takes no address as a server name.
      'grpc.ssl_target_name_override': 'lastmile.prod.example',
      // Each channel stands for a process, which would have a connection of its own.
      'grpc.use_local_subchannel_pool': 1,
    });
  }

  async attempt(op: string, fields: Record<string, unknown> = {}) {
    if (op === 'close') {
      this.#channel.close();
      return { result: {} };
    }
    const request = { ...fields, requestId: randomBytes(16) };
    for (const name of BYTES) if (name in fields) request[name] = Buffer.from(String(fields[name]), 'hex');
    const method = METHODS[op];
    const answer = await rawCall(this.#channel, method.path, method.request.encode(request), DEADLINE_MS);
    if (answer.ok !== undefined) return { result: method.response.decode(answer.ok) };
    const { reason, details, metadata } = answer;
    return { error: { reason, message: details, performed: metadata['performed'], metadata } };
  }
}
