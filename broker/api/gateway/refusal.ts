/** Names why a connection was refused before anybody was authenticated, for counts and for the operator's log. */

import { createHash, type X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import { parseSpiffeId, SpiffeIdError } from '../../../policy/names/spiffe-id.ts';
import type { IdentityError, IdentityReason } from '../../identity/identity.ts';
import type { Refusal, RefusedPeer } from './protocol.ts';

/**
 * Why a connection was refused before anybody was authenticated: a name to count it by, and the sentence that the
 * operator's log has. The client learns no more than its own TLS library tells it.
 */
export interface Verdict {
  readonly reason: Refusal;
  /** Undefined: nothing that an operator could do something about. */
  readonly why?: string | undefined;
}

export const NOT_ATTESTED: Verdict = {
  reason: 'not-attested',
  why: 'its certificate is self-signed, and it neither obtained nor showed a credential in time',
};

const OF_IDENTITY: Readonly<Record<IdentityReason, Refusal>> = {
  SVID_MISSING: 'no-certificate',
  SVID_INVALID: 'not-an-x509-svid',
  SVID_EXPIRED: 'expired',
  SVID_NOT_YET_VALID: 'not-yet-valid',
  SVID_UNTRUSTED: 'untrusted',
  SVID_FOREIGN_TRUST_DOMAIN: 'foreign-trust-domain',
  CREDENTIAL_FROZEN: 'other',
};

export function refusalOfIdentity({ reason, rule }: IdentityError): Refusal {
  return rule ?? OF_IDENTITY[reason];
}

export function verdictOfIdentity(error: IdentityError): Verdict {
  return { reason: refusalOfIdentity(error), why: error.message };
}

/** OpenSSL's verdicts on a client's chain (X509_V_ERR_*); all others are `untrusted`. */
const OF_OPENSSL: Readonly<Record<string, Refusal>> = {
  CERT_HAS_EXPIRED: 'expired',
  CERT_NOT_YET_VALID: 'not-yet-valid',
  INVALID_PURPOSE: 'not-an-x509-svid',
  PATH_LENGTH_EXCEEDED: 'path-length',
  UNHANDLED_CRITICAL_EXTENSION: 'not-an-x509-svid',
};

/** Of a chain that our own check accepts, these mean that OpenSSL took one certificate for another of the same name. */
const NAMESAKE = /SELF_SIGNED|CERT_SIGNATURE_FAILURE/;

/** Of OpenSSL's verdict on a chain; `other` where it found no fault. `ours` as for `verdictOfTls`. */
export function verdictOfOpenSsl(socket: TLSSocket, ours?: IdentityError | 'accepted'): Verdict {
  // On the server side this is OpenSSL's code, not an Error.
  const code = socket.authorizationError as unknown;
  if (typeof code !== 'string') return { reason: 'other' };
  if (ours === 'accepted' && NAMESAKE.test(code))
    return {
      reason: 'ambiguous-issuer',
      why: 'two certificates of the chain have the same subject: give them different names, or key identifiers',
    };
  const fault = ours === 'accepted' ? undefined : ours;
  return {
    reason: fault?.rule ?? OF_OPENSSL[code] ?? 'untrusted',
    why: fault?.message ?? `OpenSSL: ${code}`,
  };
}

const OF_CODE: Readonly<Record<string, Refusal>> = {
  ERR_TLS_HANDSHAKE_TIMEOUT: 'handshake-timeout',
  ERR_SSL_WRONG_VERSION_NUMBER: 'not-tls',
  ERR_SSL_HTTP_REQUEST: 'not-tls',
  ERR_SSL_HTTPS_PROXY_REQUEST: 'not-tls',
  ERR_SSL_PACKET_LENGTH_TOO_LONG: 'not-tls',
  ERR_SSL_RECORD_LAYER_FAILURE: 'not-tls',
  ERR_SSL_UNEXPECTED_MESSAGE: 'not-tls',
};

/** Alerts of a client that does not believe the server's certificate (RFC 8446, section 6.2). */
const ALERT_ON_OURS = /_ALERT_(BAD_CERTIFICATE|UNSUPPORTED_CERTIFICATE|CERTIFICATE_\w+|UNKNOWN_CA)$/;

/**
 * Of a handshake that OpenSSL or Node ended.
 *
 * @param ours what our own check says of the chain that was shown: the rule that it broke, and in more detail
 */
export function verdictOfTls(
  error: NodeJS.ErrnoException,
  socket: TLSSocket,
  ours?: IdentityError | 'accepted',
): Verdict {
  if (typeof socket.authorizationError === 'string') return verdictOfOpenSsl(socket, ours);
  const code = error.code ?? '';
  if (code === 'ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE') {
    return {
      reason: 'no-certificate',
      why: 'the client sent none: it has none, or found none to be fit for this server',
    };
  }
  const alert = ALERT_ON_OURS.exec(code)?.[1];
  if (alert !== undefined) {
    return {
      reason: 'broker-not-believed',
      why: `the client did not accept the broker's certificate (TLS alert ${alert.toLowerCase()}): does it have this trust bundle?`,
    };
  }
  return { reason: OF_CODE[code] ?? 'other' };
}

const MAX_WHY = 500;

/** For the operator's log. What the certificate says of its holder is a claim: nobody has vouched for it. */
export function refusedPeer(
  { reason, why = '' }: Verdict,
  peer: string,
  leaf: X509Certificate | undefined,
): RefusedPeer {
  // A certificate's own names and numbers are in it, as long as it likes.
  const sentence = why.slice(0, MAX_WHY);
  if (leaf === undefined) return { reason, why: sentence, peer };
  const certificate = createHash('sha256').update(leaf.raw).digest('hex');
  const claimedSpiffeId = spiffeIdIn(leaf.subjectAltName);
  return {
    reason,
    why: sentence,
    peer,
    certificate,
    ...(claimedSpiffeId === undefined ? {} : { claimedSpiffeId }),
  };
}

function spiffeIdIn(names: string | undefined): string | undefined {
  const uris = (names ?? '').split(', ').filter((name) => name.startsWith('URI:'));
  if (uris.length !== 1) return undefined;
  try {
    return parseSpiffeId(uris[0]!.slice('URI:'.length)).id;
  } catch (error) {
    if (!(error instanceof SpiffeIdError)) throw error;
    return undefined;
  }
}
