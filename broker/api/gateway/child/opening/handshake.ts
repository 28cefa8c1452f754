/** Configures the listener's TLS context and records client details during the handshake. */

import type { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import { setDefaultCACertificates, type TLSSocket } from 'node:tls';
import { joinHostPort, peerAddress } from '../../../../../policy/names/peer-address.ts';
import type { ClientTrust } from '../../../../identity/x509/client-trust.ts';
import { MAX_CHAIN } from '../../../../identity/x509/x509-svid.ts';
import type { TlsMaterial } from '../../protocol.ts';
import type { Peer } from './proxy-protocol.ts';

/** Client details saved from the ClientHello onwards, because Node discards them when it aborts a handshake. */
export interface HandshakeInfo {
  readonly peer: string;
  /** Set once the client has proved that it holds the private key. Linked to its issuers as the client sent them. */
  leaf: X509Certificate | undefined;
}

export function captureHandshake(socket: TLSSocket, { address, port }: Peer): HandshakeInfo {
  const made: HandshakeInfo = {
    peer: joinHostPort(address, port),
    leaf: undefined,
  };
  // Run before Node's listener, which closes the connection if OpenSSL rejects the client.
  socket.prependListener('secure', () => {
    made.leaf = socket.getPeerX509Certificate();
    // Leave an expired chain to the listener, which refuses it with a status. Node has no public switch per socket.
    if (hasExpired(made.leaf)) Object.assign(socket, { _rejectUnauthorized: false });
  });
  return made;
}

function hasExpired(leaf: X509Certificate | undefined): boolean {
  let certificate = leaf;
  for (let depth = 0; certificate !== undefined && depth < MAX_CHAIN; depth++) {
    if (certificate.validToDate.getTime() <= Date.now()) return true;
    certificate = certificate.issuerCertificate;
  }
  return false;
}

/** Returns the TCP peer. Node's address is always valid, so `peerAddress` only normalises it. */
export function tcpPeerOf({ remoteAddress = '', remotePort = 0 }: Socket): Peer {
  return { address: peerAddress(remoteAddress) ?? remoteAddress, port: remotePort };
}

/**
 * Installs the trust bundle as the process's default CAs, which the server then verifies against. Passing it as `ca`
 * would advertise the CA names, and standard clients withhold a certificate whose issuer is not listed. During every
 * root rotation they would be told that they sent no certificate.
 */
export function secureContext(tls: TlsMaterial, trust: ClientTrust): { key: string; cert: string } {
  setDefaultCACertificates(trust.forOpenSsl.roots.map(String));
  return { key: tls.key, cert: tls.certificate };
}
