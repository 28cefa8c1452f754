/** Classifies connections that were refused before authentication, for metrics and the operational log. */

import { createHash, type X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import { parseSpiffeId, SpiffeIdError } from '../../../policy/names/spiffe-id.ts';
import { alternativeNamesOf } from '../../common/text/alternative-names.ts';
import type { IdentityError, IdentityReason } from '../../identity/identity.ts';
import type { Refusal, RefusedPeer } from './protocol.ts';

/** For metrics and the operational log. The client sees only its own TLS library's error. */
export interface Verdict {
  readonly reason: Refusal;
  /** Undefined if there is nothing that an operator could fix. */
  readonly why?: string | undefined;
}

export const NOT_ATTESTED: Verdict = {
  reason: 'not-attested',
  why: 'its certificate is self-signed, and it neither obtained nor presented a credential in time',
};

const REFUSAL_BY_IDENTITY_REASON: Readonly<Record<IdentityReason, Refusal>> = {
  SVID_MISSING: 'no-certificate',
  SVID_INVALID: 'not-an-x509-svid',
  SVID_EXPIRED: 'expired',
  SVID_NOT_YET_VALID: 'not-yet-valid',
  SVID_UNTRUSTED: 'untrusted',
  SVID_FOREIGN_TRUST_DOMAIN: 'foreign-trust-domain',
  CREDENTIAL_FROZEN: 'other',
};

export function refusalOfIdentity({ reason, rule }: IdentityError): Refusal {
  return rule ?? REFUSAL_BY_IDENTITY_REASON[reason];
}

export function verdictOfIdentity(error: IdentityError): Verdict {
  return { reason: refusalOfIdentity(error), why: error.message };
}

/** Maps OpenSSL's chain errors (X509_V_ERR_*). All others are `untrusted`. */
const REFUSAL_BY_OPENSSL_CODE: Readonly<Record<string, Refusal>> = {
  CERT_HAS_EXPIRED: 'expired',
  CERT_NOT_YET_VALID: 'not-yet-valid',
  INVALID_PURPOSE: 'not-an-x509-svid',
  PATH_LENGTH_EXCEEDED: 'path-length',
  UNHANDLED_CRITICAL_EXTENSION: 'not-an-x509-svid',
};

/** If our own check accepts the chain, OpenSSL confused two certificates with the same subject. */
const SAME_SUBJECT_ERRORS = /SELF_SIGNED|CERT_SIGNATURE_FAILURE/;

/** Returns `other` if OpenSSL found no error in the chain. See `verdictOfTls` for `ours`. */
export function verdictOfOpenSsl(socket: TLSSocket, ours?: IdentityError | 'accepted'): Verdict {
  // On the server side this is OpenSSL's code, not an Error.
  const code = socket.authorizationError as unknown;
  if (typeof code !== 'string') return { reason: 'other' };
  if (ours === 'accepted' && SAME_SUBJECT_ERRORS.test(code))
    return {
      reason: 'ambiguous-issuer',
      why: 'two certificates of the chain have the same subject: give them different names, or key identifiers',
    };
  const fault = ours === 'accepted' ? undefined : ours;
  return {
    reason: fault?.rule ?? REFUSAL_BY_OPENSSL_CODE[code] ?? 'untrusted',
    why: fault?.message ?? `OpenSSL: ${code}`,
  };
}

const REFUSAL_BY_TLS_CODE: Readonly<Record<string, Refusal>> = {
  ERR_TLS_HANDSHAKE_TIMEOUT: 'handshake-timeout',
  ERR_SSL_WRONG_VERSION_NUMBER: 'not-tls',
  ERR_SSL_HTTP_REQUEST: 'not-tls',
  ERR_SSL_HTTPS_PROXY_REQUEST: 'not-tls',
  ERR_SSL_PACKET_LENGTH_TOO_LONG: 'not-tls',
  ERR_SSL_RECORD_LAYER_FAILURE: 'not-tls',
  ERR_SSL_UNEXPECTED_MESSAGE: 'not-tls',
};

/** Alerts from a client that rejects the server's certificate (RFC 8446, section 6.2). */
const SERVER_CERTIFICATE_ALERT =
  /_ALERT_(BAD_CERTIFICATE|UNSUPPORTED_CERTIFICATE|CERTIFICATE_\w+|UNKNOWN_CA)$/;

/** Classifies an aborted handshake. `ours` is our own check of the chain, which names the rule more precisely. */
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
      why: 'the client sent no certificate: it has none, or none that it considers suitable for this server',
    };
  }
  const alert = SERVER_CERTIFICATE_ALERT.exec(code)?.[1];
  if (alert !== undefined) {
    return {
      reason: 'broker-not-believed',
      why: `the client did not accept the broker's certificate (TLS alert ${alert.toLowerCase()}): does it have this trust bundle?`,
    };
  }
  return { reason: REFUSAL_BY_TLS_CODE[code] ?? 'other' };
}

const MAX_WHY = 500;

/** Describes a refused client for the operational log. The identity in its certificate is unverified. */
export function refusedPeer(
  { reason, why = '' }: Verdict,
  peer: string,
  leaf: X509Certificate | undefined,
): RefusedPeer {
  // The text may quote certificate fields of any length.
  const sentence = why.slice(0, MAX_WHY);
  if (leaf === undefined) return { reason, why: sentence, peer };
  const certificate = createHash('sha256').update(leaf.raw).digest('hex');
  const claimedSpiffeId = spiffeIdIn(alternativeNamesOf(leaf));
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
