/** What the listener shows in a TLS handshake, and what it keeps of one. */

import type { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import { setDefaultCACertificates, type TLSSocket } from 'node:tls';
import { joinHostPort, peerAddress } from '../../../../../policy/names/peer-address.ts';
import type { ClientTrust } from '../../../../identity/x509/client-trust.ts';
import type { TlsMaterial } from '../../protocol.ts';
import type { Peer } from './opening.ts';

/** What is kept of a client from its first message on: Node forgets both when it ends a handshake. */
export interface Greeting {
  readonly peer: string;
  /** With its issuers, as they were sent. */
  leaf: X509Certificate | undefined;
}

export function greeting(socket: TLSSocket, { address, port }: Peer): Greeting {
  const made: Greeting = {
    peer: joinHostPort(address, port),
    leaf: undefined,
  };
  // Before Node's own listener, which ends the connection of whom OpenSSL does not believe.
  socket.prependListener('secure', () => {
    made.leaf = socket.getPeerX509Certificate();
  });
  return made;
}

/** The other end of the TCP connection. What Node says of an address is one, so that this only chooses how it is written. */
export function senderOf({ remoteAddress = '', remotePort = 0 }: Socket): Peer {
  return { address: peerAddress(remoteAddress) ?? remoteAddress, port: remotePort };
}

/**
 * The bundle becomes what this process believes by default, which is what the server then verifies with. Given as `ca`,
 * its names would be sent to every client, and stock clients keep back a certificate whose issuer is not among them: they
 * would be told that they have none, during every change of roots.
 */
export function secureContext(tls: TlsMaterial, trust: ClientTrust): { key: string; cert: string } {
  setDefaultCACertificates(trust.forOpenSsl.roots.map(String));
  return { key: tls.key, cert: tls.certificate };
}
