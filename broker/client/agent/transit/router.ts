/** Routes a complete, authenticated HTTP request to its endpoint. */

import { createHash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { CONTEXT_FIELDS } from '../../../base/context-limits.ts';
import type { CallOptions, LastmileClient } from '../../client.ts';
import { requestIdFor } from '../../transport/transport.ts';
import { type Agent, describeError, isLogged } from '../core/agent.ts';
import { BATCH_PARAMETERS, runBatch } from './batch.ts';
import { type Endpoint, endpointFor } from './endpoints.ts';
import { exportRoute } from './export-key.ts';
import { type Aliases, keyInPath, parseAliases } from './key-names.ts';
import { KeyReaders } from './key-readers.ts';
import { keylessRoute } from './keyless.ts';
import { Parameters, Refusal } from './parameters.ts';
import { tokenOf } from './port.ts';
import { envelope, failure, type Reply } from './replies.ts';
import { openRoutes, type Route } from './routes.ts';

const ROUTE = /^\/v1\/transit\/(datakey\/\w+|\w+)\/([\w%./-]+)$/;
const RENEW_SELF = '/v1/auth/token/renew-self';
const HASH_SUFFIX = /\/\/?(sha1|sha[23]-\d+|none)$/;

export class Router {
  readonly #agent: Agent;
  readonly #aliases: Aliases;
  readonly #readers: KeyReaders;
  readonly #routes: ReadonlyMap<string, Route>;

  /** @throws UsageError */
  constructor(agent: Agent) {
    this.#agent = agent;
    this.#aliases = parseAliases(agent.settings.list('alias'));
    this.#readers = new KeyReaders(agent.client);
    this.#routes = openRoutes(agent);
  }

  /** Logs every failure except a token renewal. */
  async answer(request: IncomingMessage, body: Buffer, signal: AbortSignal): Promise<Reply> {
    const { method = '', url = '' } = request;
    // Vault's seal asks at each start and continues after this answer, which is Vault's own for such a token.
    if (url === RENEW_SELF) return [400, { errors: ['lease is not renewable: the token never expires'] }];
    const label = `transit: ${method} ${url.split('?')[0]!.slice(0, 200)}`;
    const given = { ...headerOptions(request), signal };
    try {
      for (const header of ['x-vault-wrap-ttl', 'x-vault-namespace'])
        if (request.headers[header]) throw new Refusal(`the header ${header} is not supported: omit it`);
      const route =
        this.#routes.get(url) ?? keylessRoute(url, this.#aliases) ?? exportRoute(url, this.#aliases);
      if (route === undefined) {
        if (url.includes('?')) throw new Refusal('query parameters are not supported: send a JSON body');
        const [, path = '', rest = ''] = ROUTE.exec(url) ?? [];
        return await this.#useKey(label, endpointFor(method, path, rest), rest, body, given);
      }
      if (!route.methods.includes(method)) throw new Refusal(`use ${route.methods.join(' or ')}`, 405);
      const call = { parameters: new Parameters(body, route.parameters), token: tokenOf(request) };
      const data = await this.#agent.call(
        label,
        (client, options) => route.run({ ...call, client, options }),
        given,
      );
      return [200, envelope(data)];
    } catch (error) {
      if (!isLogged(error)) this.#agent.log(`${label}: ${describeError(error)}`);
      return failure(error);
    }
  }

  async #useKey(
    label: string,
    endpoint: Endpoint,
    path: string,
    body: Buffer,
    given: CallOptions & { signal: AbortSignal },
  ): Promise<Reply> {
    const [agent, readers] = [this.#agent, this.#readers];
    const { batch, parameters: names } = endpoint;
    const suffix = names.includes('hash_algorithm') ? HASH_SUFFIX.exec(path) : null;
    const key = keyInPath(path.slice(0, suffix?.index), this.#aliases);
    const use = (parse: () => Parameters) => async (client: LastmileClient, options: CallOptions) => {
      const parameters = parse();
      const data = await endpoint.run({ client, readers, options, parameters, key, hash: suffix?.[1] });
      if (names.includes('key_version') && parameters.version() > 0) await readers.notePinned(key);
      return data;
    };
    const request = new Parameters(body, batch ? [...names, ...BATCH_PARAMETERS] : names);
    if (batch === undefined || !request.has('batch_input')) {
      const single = use(() => request);
      return [200, envelope(await agent.call(label, single, given))];
    }
    const batchId = requestIdFor(given);
    const waitUntil = performance.now() + agent.settings.durationMs('wait-for-approval');
    return await runBatch(request, batch, names, given.signal, (parse, index) => {
      const requestId = createHash('sha256').update(`item ${index} of `).update(batchId).digest();
      const waitMs = Math.max(0, waitUntil - performance.now());
      return agent.call(`${label}, item ${index}`, use(parse), { ...given, requestId }, waitMs);
    });
  }
}

function headerOptions({ headers }: IncomingMessage): CallOptions {
  // Node decodes headers as Latin-1.
  const bytes = (name: string): Buffer => Buffer.from(String(headers[name]), 'latin1');
  const fields = CONTEXT_FIELDS.filter((name) => headers[`lastmile-${name}`]);
  return {
    context: Object.fromEntries(fields.map((name) => [name, bytes(`lastmile-${name}`).toString()])),
    ...(headers['idempotency-key'] && { requestId: bytes('idempotency-key') }),
  };
}
