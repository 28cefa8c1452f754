/** Verifies the broker's identity in the TLS handshake, and diagnoses failed handshakes. */

import { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { type PeerCertificate, connect as tlsConnect } from 'node:tls';
import type { Reason } from '../../proto/reasons.ts';
import { LastmileError } from './errors.ts';
import { trustDomainOf, uriNames } from './names.ts';
import type { Svid } from './svid.ts';
import { findSvidFault } from './svid-faults.ts';

/** `host:port`, or `[address]:port` for IPv6. */
export interface Target {
  readonly host: string;
  readonly port: number;
  readonly text: string;
}

/** Parses a comma-separated list. @throws LastmileError REQUEST_INVALID */
export function parseTargets(targets: string): readonly Target[] {
  return targets.split(/, */).map(parseTarget);
}

function parseTarget(target: string): Target {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^:[\]/]+)):(\d{1,5})$/.exec(target);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || port < 1 || port > 65535) {
    throw new LastmileError('REQUEST_INVALID', `target \`${target}\` is not host:port`, {
      code: 'INVALID_ARGUMENT',
      performed: 'no',
    });
  }
  return { host, port, text: target };
}

/** RFC 6066 forbids IP addresses in SNI, so the trust domain replaces one. The name authenticates nothing. */
export function serverName(target: Target, brokerId: string): string {
  return isIP(target.host) === 0 ? target.host : (trustDomainOf(brokerId) ?? 'localhost');
}

/**
 * Requires a single URI SAN equal to `brokerId`, or any workload in the trust domain could impersonate the broker.
 * The host name is ignored. Node has already verified the chain. See "another workload" in transport.test.ts.
 */
export function brokerIdentityCheck(
  brokerId: string,
): (host: string, peer: PeerCertificate) => Error | undefined {
  return (_host, peer) => {
    const names = uriNames(peer.subjectaltname);
    const isBroker =
      names?.length === 1 &&
      names[0] === brokerId &&
      peer.raw !== undefined &&
      !new X509Certificate(peer.raw).ca;
    if (isBroker) return undefined;
    const claimed =
      names?.length === 1 && trustDomainOf(names[0]!) !== undefined ? names[0] : 'something else';
    return new BrokerIdentityError(`the server is ${claimed}, not ${brokerId}`);
  };
}

class BrokerIdentityError extends Error {
  override readonly name: string = 'BrokerIdentityError';
}

export type Probe =
  | { readonly outcome: 'accepted' }
  /** The broker closed the connection after the handshake, or sent a TLS alert. */
  | { readonly outcome: 'refused'; readonly alert: number | undefined; readonly error: Error | undefined }
  | { readonly outcome: 'not-the-broker'; readonly error: Error }
  | { readonly outcome: 'not-tls'; readonly error: Error }
  | { readonly outcome: 'unreachable'; readonly error: Error };

/** OpenSSL's texts for these name no cause, and Node adds advice about the system's CAs, which clients do not use. */
const MISSING_ISSUER_ERRORS: ReadonlySet<string> = new Set([
  'UNABLE_TO_GET_ISSUER_CERT',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
]);
const MISSING_ISSUER =
  "the server's chain lacks an intermediate certificate, or the trust bundle lacks its root";

const SERVER_CHAIN_ERRORS: ReadonlySet<string> = new Set([
  'CERT_HAS_EXPIRED',
  'CERT_NOT_YET_VALID',
  'CERT_UNTRUSTED',
  'CERT_SIGNATURE_FAILURE',
  'DEPTH_ZERO_SELF_SIGNED_CERT',
  'INVALID_CA',
  'INVALID_PURPOSE',
  'SELF_SIGNED_CERT_IN_CHAIN',
  ...MISSING_ISSUER_ERRORS,
]);

/**
 * In TLS 1.3 the server checks the client certificate after the client's handshake ends, so only the first byte of
 * its HTTP/2 settings proves acceptance. A close or an alert before that byte is a rejection.
 */
export function probe(
  target: Target,
  svid: Svid,
  brokerId: string,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Probe> {
  if (signal.aborted) return Promise.resolve({ outcome: 'unreachable', error: closed() });
  const { promise, resolve } = Promise.withResolvers<Probe>();
  const socket = tlsConnect({
    host: target.host,
    port: target.port,
    servername: serverName(target, brokerId),
    secureContext: svid.secureContext,
    checkServerIdentity: brokerIdentityCheck(brokerId),
    ALPNProtocols: ['h2'],
  });
  let isSecure = false;
  const settle = (result: Probe): void => {
    clearTimeout(timer);
    signal.removeEventListener('abort', abort);
    resolve(result);
    socket.destroy();
  };
  const timer = setTimeout(
    () => settle({ outcome: 'unreachable', error: new Error(`no answer within ${timeoutMs} ms`) }),
    timeoutMs,
  );
  const abort = (): void => settle({ outcome: 'unreachable', error: closed() });
  signal.addEventListener('abort', abort);
  socket.once('secureConnect', () => {
    isSecure = true;
  });
  socket.once('data', () => settle({ outcome: 'accepted' }));
  socket.once('close', () =>
    settle({ outcome: isSecure ? 'refused' : 'unreachable', alert: undefined, error: closed() }),
  );
  socket.on('error', (error: NodeJS.ErrnoException) => {
    const alert = /SSL alert number (\d+)/.exec(error.message)?.[1];
    if (error instanceof BrokerIdentityError || SERVER_CHAIN_ERRORS.has(error.code ?? '')) {
      settle({ outcome: 'not-the-broker', error });
    } else if (alert !== undefined) {
      settle({ outcome: 'refused', alert: Number(alert), error });
    } else if (error.code?.startsWith('ERR_SSL') === true || error.code === 'EPROTO') {
      settle({ outcome: 'not-tls', error });
    } else if (isSecure) {
      settle({ outcome: 'refused', alert: undefined, error });
    } else {
      settle({ outcome: 'unreachable', error });
    }
  });
  return promise;
}

function closed(): Error {
  return new Error('the connection was closed');
}

/** TLS alerts that concern the client certificate (RFC 8446, section 6.2). */
const ALERT_REASONS: ReadonlyMap<number, readonly [Reason, string]> = new Map([
  [42, ['SVID_INVALID', 'bad_certificate']],
  [43, ['SVID_INVALID', 'unsupported_certificate']],
  [44, ['CREDENTIAL_FROZEN', 'certificate_revoked']],
  [45, ['SVID_EXPIRED', 'certificate_expired']],
  [46, ['SVID_UNTRUSTED', 'certificate_unknown']],
  [48, ['SVID_UNTRUSTED', 'unknown_ca']],
  [49, ['SVID_UNTRUSTED', 'access_denied']],
  [116, ['SVID_MISSING', 'certificate_required']],
]);

function fingerprint(svid: Svid): string {
  return svid.chain[0]!.fingerprint256.replaceAll(':', '').toLowerCase();
}

function distrustText({ code = '', message }: NodeJS.ErrnoException): string {
  return MISSING_ISSUER_ERRORS.has(code) ? MISSING_ISSUER : message;
}

export function probeToError(
  result: Exclude<Probe, { outcome: 'accepted' }>,
  target: string,
  svid: Svid,
  brokerId: string,
  now: number = Date.now(),
): LastmileError {
  switch (result.outcome) {
    case 'unreachable':
      return new LastmileError(
        'BROKER_UNREACHABLE',
        `no broker answers at ${target}: ${result.error.message}`,
        {
          performed: 'no',
          cause: result.error,
        },
      );
    case 'not-the-broker':
      return new LastmileError(
        'BROKER_UNTRUSTED',
        `refused to connect to ${target}: ${distrustText(result.error)}`,
        {
          code: 'UNAUTHENTICATED',
          performed: 'no',
          cause: result.error,
        },
      );
    case 'not-tls':
      return new LastmileError(
        'PROTOCOL_MISMATCH',
        `${target} does not speak TLS 1.3: ${result.error.message}`,
        {
          performed: 'no',
          cause: result.error,
        },
      );
    case 'refused': {
      const alert = result.alert === undefined ? undefined : ALERT_REASONS.get(result.alert);
      const own = findSvidFault(svid, brokerId, now);
      // Prefer the local check of the certificate, which is more specific than the alert.
      const [reason, text] =
        own ??
        (alert === undefined
          ? ([
              'SVID_INVALID',
              'our X.509-SVID passes the local checks, so the broker may trust different CAs; ' +
                `its log names the rule, under the certificate's SHA-256 ${fingerprint(svid)}`,
            ] as const)
          : ([alert[0], `TLS alert ${alert[1]}`] as const));
      if (own === undefined && result.alert !== undefined && alert === undefined) {
        return new LastmileError(
          'PROTOCOL_MISMATCH',
          `${target} refused the handshake: TLS alert ${result.alert}`,
          {
            performed: 'no',
            cause: result.error,
          },
        );
      }
      return new LastmileError(reason, `the broker at ${target} refused the handshake: ${text}`, {
        code: 'UNAUTHENTICATED',
        performed: 'no',
        cause: result.error,
      });
    }
    default:
      return result satisfies never;
  }
}
