/** Fetches the JWTs that a workload presents as evidence. Error messages never quote a JWT. */

import { text as textOf } from 'node:stream/consumers';
import { decodeText } from '../../base/decode.ts';
import { send } from '../../common/http/send.ts';
import { readSecretFile, shownName, shownPath } from '../../common/text/secret-path.ts';
import { LastmileError, Retryable } from '../transport/errors.ts';
import type { EvidenceSource, IdentityOptions, ShownEvidence } from '../transport/identity-options.ts';
import { type CallContext, withinDeadline } from '../transport/retry.ts';
import { WorkloadApiError } from '../workload-api/workload-api.ts';
import { openWorkloadApi } from './agent-svid.ts';
import { withAudience } from './audience.ts';
import { runCommand } from './command.ts';

export interface Jwt extends Omit<ShownEvidence, 'of'> {
  /** Compact serialization. */
  readonly content: Buffer;
}

/** A transient failure of an evidence source. */
class Outage extends Error {}

const MAX_BYTES = 64 * 1024;

/** `keyThumbprint` follows RFC 7638. @throws LastmileError EVIDENCE_UNAVAILABLE, retryable if transient */
export async function fetchJwt(
  from: EvidenceSource,
  keyThumbprint: string,
  options: IdentityOptions,
  context: CallContext,
): Promise<Jwt> {
  const over = new AbortController();
  const [source, read] = readerOf(from, keyThumbprint, options, over.signal);
  try {
    const text = (await withinDeadline(Promise.resolve(read()), context, 'no')).trim();
    const kind =
      from.from === 'workload-api' ? 'jwt-svid' : (('kind' in from ? from.kind : undefined) ?? 'oidc');
    return { kind, source, ...decoded(text), content: Buffer.from(text) };
  } catch (cause) {
    const isLate = cause instanceof LastmileError && cause.reason === 'DEADLINE_EXCEEDED';
    const why = isLate ? 'it did not answer in time' : cause instanceof Error ? cause.message : String(cause);
    const error = new LastmileError('EVIDENCE_UNAVAILABLE', `no JWT from ${source}: ${why}`, {
      code: 'UNAUTHENTICATED',
      performed: 'no',
      cause,
    });
    const isAway =
      cause instanceof Outage || (cause instanceof WorkloadApiError && cause.fault !== 'unsupported');
    throw isLate || isAway ? new Retryable(error) : error;
  } finally {
    over.abort();
  }
}

function readerOf(
  source: EvidenceSource,
  keyThumbprint: string,
  options: IdentityOptions,
  signal: AbortSignal,
): readonly [name: string, read: () => string | Promise<string>] {
  switch (source.from) {
    case 'file':
      return [`the file \`${shownPath(source.path)}\``, () => readSecretFile(source.path)];
    case 'variable':
      return [
        `the variable ${shownName(source.name)}`,
        () => variable(source.name, options, 'in GitLab CI, list it under `id_tokens`'),
      ];
    case 'github':
      return ['GitHub Actions', () => fromGitHub(`${source.audience}#${keyThumbprint}`, options, signal)];
    case 'workload-api':
      return [
        'the Workload API',
        () =>
          openWorkloadApi(source.address, options).fetchJwtSvid(
            `${source.audience}#${keyThumbprint}`,
            signal,
            source.spiffeId,
          ),
      ];
    case 'command': {
      const command = withAudience(source.command, `${source.audience}#${keyThumbprint}`);
      const { env = process.env } = options;
      const read = async () => decodeText(await runCommand(command, env, signal), 'its output');
      return [`the command \`${command[0]}\``, read];
    }
    case 'callback':
      return ['the callback', () => source.get({ keyThumbprint, signal })];
    default:
      return source satisfies never;
  }
}

function variable(name: string, { env = process.env }: IdentityOptions, advice: string): string {
  const value = env[name];
  if (!value) throw new Error(`${shownName(name)} is not set; ${advice}`);
  return value;
}

async function fromGitHub(audience: string, options: IdentityOptions, signal: AbortSignal): Promise<string> {
  const advice = 'the job needs `permissions: id-token: write`';
  const url = new URL(variable('ACTIONS_ID_TOKEN_REQUEST_URL', options, advice));
  const authorization = `Bearer ${variable('ACTIONS_ID_TOKEN_REQUEST_TOKEN', options, advice)}`;
  if (url.protocol !== 'https:' && !['127.0.0.1', '[::1]'].includes(url.hostname))
    throw new Error('ACTIONS_ID_TOKEN_REQUEST_URL is neither https nor on the loopback address');
  url.searchParams.set('audience', audience);
  const away = ({ message, code }: NodeJS.ErrnoException): never => {
    throw new Outage(`${url.host} cannot be reached: ${message || code}`);
  };
  const { env = process.env } = options;
  const response = await send(url, { headers: { authorization } }, { env, signal }).catch(away);
  const { statusCode: status = 0 } = response;
  if (status !== 200)
    throw new (status >= 500 || status === 429 ? Outage : Error)(`${url.host} answered HTTP ${status}`);
  return String(objectOf(await textOf(response).catch(away))?.['value']);
}

/** Rejects anything but a JWT, so that a wrong path or variable cannot send another secret to the broker. */
function decoded(text: string): Pick<Jwt, 'header' | 'claims'> {
  const parts = text.length <= MAX_BYTES && /^[\w-]+\.[\w-]+\.[\w-]*$/.test(text) ? text.split('.', 2) : [];
  const [header, claims] = parts.map((part) => objectOf(Buffer.from(part, 'base64url').toString()));
  if (header === undefined || claims === undefined) throw new Error('the value is not a JWT in compact form');
  return { header, claims };
}

function objectOf(json: string): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(json);
    return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : undefined;
  } catch (error) {
    // Discard the error, because its message quotes the input.
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}
