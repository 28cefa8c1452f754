/** Reads keys' usage counters from a NetHSM's REST API, which its PKCS#11 module does not expose. */

import type { Agent, IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { UsageApi } from '../../adapter.ts';
import type { TokenCounters } from '../../protocol/worker-frames.ts';
import { isPlainId } from '../objects/labels.ts';
import type { Pin } from '../sessions/login.ts';

/** Below the broker's wait for a reading. */
const READING_MS = 4000;
/** A connection outlasts one round's readings, but not the device's own idle timeout. */
const IDLE_MS = 1000;
const MAX_BODY_BYTES = 65_536;
const MAX_COUNT = 2 ** 48;
const REFUSED = 'the NetHSM refused the passphrase: it has changed, or the device cannot read its database';

/**
 * Every credential that can read a counter can also use the key, so this runs in the worker, with its PIN. Each request
 * carries the PIN, so they go one at a time, and the first that the device refuses ends the reading.
 */
export class NetHsmCounters {
  readonly #api: UsageApi;
  readonly #pin: Pin;
  readonly #agent: Agent;
  #refusal: string | undefined;

  /** Takes over `pin`. */
  constructor(api: UsageApi, pin: Pin) {
    this.#api = api;
    this.#pin = pin;
    this.#agent = pinnedAgent(api);
  }

  /** Sends no further request, and forgets the PIN. */
  stop(why: string): void {
    this.#refusal ??= why;
    this.#pin.forget();
  }

  /** Never rejects. Call it again only after it has resolved. */
  read(ckaIds: readonly string[]): Promise<TokenCounters> {
    return this.#readEach(ckaIds).catch((error: Error) => ({ counters: {}, problem: describe(error) }));
  }

  async #readEach(ckaIds: readonly string[]): Promise<TokenCounters> {
    const signal = AbortSignal.timeout(READING_MS);
    const counters: Record<string, number> = {};
    const absent: string[] = [];
    for (const ckaId of ckaIds) {
      const response = await this.#get(`keys/${keyIdOf(ckaId)}`, signal);
      const status = response.statusCode;
      const body = await bodyOf(response);
      if (status === 401) throw new Error(REFUSED);
      if (status === 200) counters[ckaId] = operationsIn(body);
      else if (status === 404) absent.push(ckaId);
      // 403 concerns this key alone.
      else if (status !== 403) throw new Error(`the NetHSM answered with HTTP status ${status}`);
    }
    return { counters, absent };
  }

  #get(path: string, signal: AbortSignal): Promise<IncomingMessage> {
    if (this.#refusal !== undefined) throw new Error(this.#refusal);
    const { url, user } = this.#api;
    const auth = this.#pin.copy().use((passphrase) => `${user}:${passphrase}`);
    const options = { agent: this.#agent, auth, signal, headers: { accept: 'application/json' } };
    return new Promise((resolve, reject) => {
      https()
        .get(`${url.replace(/\/$/, '')}/${path}`, options, resolve)
        .on('error', reject);
    });
  }
}

/** Loaded on demand, so that other tokens' workers have no TLS or HTTP code in memory. */
const https = () => process.getBuiltinModule('node:https');

/** Returns an agent that gives a request its connection only once the certificate has matched a fingerprint. */
function pinnedAgent({ url, fingerprints }: UsageApi): Agent {
  const { hostname, port } = new URL(url);
  const host = hostname.replace(/^\[|\]$/g, '');
  const isName = process.getBuiltinModule('node:net').isIP(host) === 0;
  const agent = new (https().Agent)({ keepAlive: true, timeout: IDLE_MS });
  agent.createConnection = (_, connected) => {
    // The fingerprint replaces the checks of the issuer and the name: a NetHSM's certificate is often self-signed.
    const socket = process.getBuiltinModule('node:tls').connect({
      host,
      port: Number(port || 443),
      ...(isName && { servername: host }),
      ca: [],
      rejectUnauthorized: false,
    });
    const limit = setTimeout(() => socket.destroy(new Error('no TLS connection in time')), READING_MS / 2);
    const fail = (error: Error): void => connected?.(error, socket as Duplex);
    socket.once('error', fail).once('close', () => clearTimeout(limit));
    socket.once('secureConnect', () => {
      clearTimeout(limit);
      const found = socket.getPeerX509Certificate()?.fingerprint256.replaceAll(':', '').toLowerCase();
      if (found === undefined || !fingerprints.includes(found)) {
        socket.destroy(
          new Error(
            `its certificate has the fingerprint ${found}, which \`usage_api.sha256_fingerprints\` lacks`,
          ),
        );
        return;
      }
      socket.off('error', fail);
      connected?.(null, socket);
    });
    return undefined;
  };
  return agent;
}

/** Maps a CKA_ID to the device's key ID. From version 2.1, the module stores other bytes in hex, after a prefix. */
function keyIdOf(ckaId: string): string {
  const id = Buffer.from(ckaId, 'hex');
  const text = id.toString('latin1');
  return isPlainId(text) ? text : `0---${id.toString('hex').toUpperCase()}`;
}

async function bodyOf(response: IncomingMessage): Promise<string> {
  let body = '';
  for await (const chunk of response.setEncoding('latin1')) {
    body += chunk;
    if (body.length > MAX_BODY_BYTES) throw new Error('the answer of the NetHSM is too long');
  }
  return body;
}

function operationsIn(body: string): number {
  const operations: unknown = JSON.parse(body)?.operations;
  const isCount = typeof operations === 'number' && Number.isInteger(operations) && operations >= 0;
  if (!isCount || operations > MAX_COUNT) {
    throw new Error('the answer of the NetHSM has no valid `operations`');
  }
  return operations;
}

/** A JSON error would quote the device's answer. */
function describe(error: Error): string {
  if (error instanceof SyntaxError) return 'the answer of the NetHSM is not JSON';
  if (error.name === 'AbortError') return `the NetHSM did not answer within ${READING_MS} ms`;
  return error.message || String((error as NodeJS.ErrnoException).code);
}
