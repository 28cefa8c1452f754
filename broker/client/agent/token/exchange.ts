/** Exchanges a signed JWT for a token over HTTP, and keeps both out of every error message. */

import { type Settings, UsageError } from '../core/settings.ts';

const MAX_RESPONSE_BYTES = 8 << 20;
const LOOPBACK = /^(localhost|127(\.\d+){3}|\[::1\])$/;

type Json = Readonly<Record<string, unknown>>;

/** The output of `--json`. */
export interface Credential extends Json {
  readonly token: string;
  readonly expires_at: string | undefined;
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
  maxBytes: number,
  isComplete?: (text: string) => boolean,
): Promise<string> {
  const decoder = new TextDecoder();
  let [text, bytes] = ['', 0];
  for await (const chunk of stream) {
    bytes += chunk.length;
    if (bytes > maxBytes) throw new Error(`received more than ${maxBytes} bytes`);
    text += decoder.decode(chunk, { stream: true });
    if (isComplete?.(text)) break;
  }
  return text;
}

function parseObject(text: string): Json {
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
  request: { readonly headers: Record<string, string>; readonly body: string | URLSearchParams },
  { jwt, member, timeoutMs }: { readonly jwt: string; readonly member: string; readonly timeoutMs: number },
): Promise<{ token: string; response: Json }> {
  const fail = (problem: string): never => {
    // A server may quote the request. Without its signature, the JWT is useless.
    const safe = problem
      .replaceAll(jwt, '[JWT]')
      .replaceAll(jwt.slice(jwt.lastIndexOf('.') + 1), '[signature]');
    throw new Error(`cannot get a token from ${url.origin}${url.pathname}: ${safe}`);
  };
  const signal = AbortSignal.timeout(timeoutMs);
  const headers = { 'user-agent': 'lastmile-agent', ...request.headers };
  const { status, text } = await fetch(url, {
    ...request,
    headers,
    method: 'POST',
    redirect: 'manual',
    signal,
  })
    .then(async ({ status, body }) => ({ status, text: await readBounded(body ?? [], MAX_RESPONSE_BYTES) }))
    .catch(({ cause, message }: Error & { cause?: NodeJS.ErrnoException }) =>
      fail(
        signal.aborted
          ? 'no complete response within --http-timeout'
          : cause?.message || cause?.code || message,
      ),
    );
  if (status >= 300 && status < 400) fail(`HTTP ${status}: redirects are not followed; give the final URL`);
  const response = parseObject(text);
  if (status >= 400 || response['error'] !== undefined) {
    const details = ['error', 'error_description', 'message'].map((name) => response[name]);
    fail([`HTTP ${status}`, ...details.filter((detail) => typeof detail === 'string')].join(': '));
  }
  const token = response[member];
  // RFC 6749, appendix A.12. A line break would add attributes to the answer to git.
  if (typeof token === 'string' && /^[ -~]+$/.test(token)) return { token, response };
  return fail(`the response is not JSON with a valid \`${member}\`; check the URL`);
}
