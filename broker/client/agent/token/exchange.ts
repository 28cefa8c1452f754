/** Exchanges a signed JWT for a token over HTTP, and keeps both out of every error message. */

import { decodeStream } from '../../../base/decode.ts';
import { type Message, send } from '../../../common/http/send.ts';
import { log } from '../core/agent.ts';
import { type Settings, UsageError } from '../core/settings.ts';

const MAX_RESPONSE_BYTES = 8 << 20;
const LOOPBACK = /^(localhost|127(\.\d+){3}|\[::1\])$/;

type Json = Readonly<Record<string, unknown>>;

/** The output of `--json`. */
export interface Credential extends Json {
  readonly token: string;
  readonly expires_at: string | undefined;
}

export class ExchangeError extends Error {
  /** Set if the server wants this nonce in the DPoP proof. */
  nonce: string | undefined;
}

/** RFC 6749, appendix A.12. A line break would add a header to a request, or attributes to the answer to git. */
export function isToken(value: unknown): value is string {
  return typeof value === 'string' && /^[ -~]+$/.test(value);
}

/** @throws UsageError unless the option is a URL to which a credential may be sent */
export function endpoint(settings: Settings, option: string): URL {
  const text = settings.required(option);
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url?.protocol !== 'https:' && !(url?.protocol === 'http:' && LOOPBACK.test(url.hostname)))
    throw new UsageError(`--${option} must be an https URL; http is allowed only on loopback`);
  if (url.username || url.password)
    throw new UsageError(`--${option} must not contain a user name or password`);
  return url;
}

/** Parses a repeated option of the form NAME=VALUE. */
export function pairs(settings: Settings, option: string): [string, string][] {
  return settings.list(option).map((text) => {
    const [, name, value] = /^([^=]+)=(.+)$/s.exec(text) ?? [];
    if (!name || !value) throw new UsageError(`--${option} must have the form NAME=VALUE`);
    return [name, value];
  });
}

export function isoTime(unixMs: number): string | undefined {
  return new Date(unixMs).toJSON() ?? undefined;
}

/** Reads a stream to its end, or until `isComplete`. */
export async function readBounded(
  stream: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  name: string,
  maxBytes: number,
  isComplete?: (text: string) => boolean,
): Promise<string> {
  let text = '';
  for await (const part of decodeStream(limited(stream, maxBytes), name)) {
    text += part;
    if (isComplete?.(text)) break;
  }
  return text;
}

async function* limited(
  stream: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  maxBytes: number,
): AsyncGenerator<Uint8Array> {
  let bytes = 0;
  for await (const chunk of stream) {
    bytes += chunk.length;
    if (bytes > maxBytes) throw new Error(`received more than ${maxBytes} bytes`);
    yield chunk;
  }
}

export function parseObject(text: string): Json {
  try {
    return Object(JSON.parse(text));
  } catch {
    // The parser's message would quote the response, which may hold a token.
    return {};
  }
}

/**
 * @param request carries `jwt`
 * @param member the member of the response that holds the token
 */
export async function exchange(
  url: URL,
  request: Message,
  { jwt, member, timeoutMs }: { readonly jwt: string; readonly member: string; readonly timeoutMs: number },
): Promise<{ token: string; response: Json }> {
  const fail = (problem: string, nonce?: string): never => {
    // A server may quote the request. Without its signature, a JWT is useless.
    const safe = [jwt, request.headers['dpop'] ?? jwt].reduce(
      (text, one) =>
        text.replaceAll(one, '[JWT]').replaceAll(one.slice(one.lastIndexOf('.') + 1), '[signature]'),
      problem,
    );
    throw Object.assign(new ExchangeError(`cannot get a token from ${url.origin}${url.pathname}: ${safe}`), {
      nonce,
    });
  };
  const signal = AbortSignal.timeout(timeoutMs);
  const message = { ...request, headers: { 'user-agent': 'lastmile-agent', ...request.headers } };
  const options = { env: process.env, signal, warn: log };
  const [{ statusCode: status = 0, headers }, text] = await send(url, message, options)
    .then(
      async (reply) =>
        [
          reply,
          await readBounded(reply, `the response (HTTP ${reply.statusCode})`, MAX_RESPONSE_BYTES),
        ] as const,
    )
    .catch(({ code, message }: NodeJS.ErrnoException) =>
      fail(signal.aborted ? 'no complete response within --http-timeout' : message || String(code)),
    );
  if (status >= 300 && status < 400) fail(`HTTP ${status}: redirects are not followed; give the final URL`);
  const response = parseObject(text);
  if (status >= 400 || response['error'] !== undefined) {
    const details = ['error', 'error_description', 'message'].map((name) => response[name]);
    const nonce = response['error'] === 'use_dpop_nonce' ? headers['dpop-nonce']?.toString() : undefined;
    fail([`HTTP ${status}`, ...details.filter((detail) => typeof detail === 'string')].join(': '), nonce);
  }
  const token = response[member];
  if (isToken(token)) return { token, response };
  return fail(`the response is not JSON with a valid \`${member}\`; check the URL`);
}
