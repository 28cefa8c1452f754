/** Parses the PROXY v2 header (proxy-protocol.txt, section 2.2). Load balancers must send it; others must not. */

import { BlockList, type Socket } from 'node:net';
import { peerAddress } from '../../../../../policy/names/peer-address.ts';

/** The address is in canonical form. */
export interface Peer {
  readonly address: string;
  readonly port: number;
}

type ProxyHeaderFault = {
  readonly reason: 'proxy-missing' | 'proxy-unexpected' | 'proxy-malformed';
  readonly why: string;
};

/** `bytes` is the header's length. `peer` is undefined if the connection is not proxied, as in a health check. */
type ProxyHeader = { readonly bytes: number; readonly peer: Peer | undefined } | ProxyHeaderFault;

const SIGNATURE = Buffer.from('\r\n\r\n\0\r\nQUIT\n', 'latin1');
const VERSION_1 = Buffer.from('PROXY ');
const FIXED_BYTES = 16;
/** Load balancers add a few hundred bytes of TLVs, which are skipped. */
const MAX_HEADER_BYTES = 4096;
const LOCAL = 0x20;
const PROXY = 0x21;
/** Address length by family and transport byte: TCP over IPv4 and TCP over IPv6. */
const ADDRESS_BYTES: ReadonlyMap<number, number> = new Map([
  [0x11, 4],
  [0x21, 16],
]);

/** @param networks IP addresses or CIDR ranges */
export function balancerMatcher(networks: readonly string[]): (address: string) => boolean {
  if (networks.length === 0) return () => false;
  const list = new BlockList();
  const familyOf = (address: string) => (address.includes(':') ? 'ipv6' : 'ipv4');
  for (const network of networks) {
    const [address = '', prefix] = network.split('/');
    if (prefix === undefined) list.addAddress(address, familyOf(address));
    else list.addSubnet(address, Number(prefix), familyOf(address));
  }
  return (address) => list.check(address, familyOf(address));
}

/** Returns undefined if more bytes are needed. */
export function parseProxyHeader(bytes: Buffer, isBalancer: boolean): ProxyHeader | undefined {
  const begins = (prefix: Buffer): boolean =>
    prefix.subarray(0, bytes.length).equals(bytes.subarray(0, prefix.length));
  const prefix = [SIGNATURE, VERSION_1].find(begins);
  if (prefix === undefined)
    return isBalancer
      ? { reason: 'proxy-missing', why: 'listen.balancers names its address, and it sent no PROXY header' }
      : { bytes: 0, peer: undefined };
  if (bytes.length < prefix.length) return undefined;
  if (!isBalancer)
    return {
      reason: 'proxy-unexpected',
      why: 'it sent a PROXY header, and listen.balancers does not name its address',
    };
  if (prefix === VERSION_1) return malformed('is version 1: configure the load balancer to send version 2');
  if (bytes.length < FIXED_BYTES) return undefined;
  const [command, family = 0] = bytes.subarray(SIGNATURE.length);
  const length = FIXED_BYTES + bytes.readUInt16BE(14);
  if (command !== LOCAL && command !== PROXY) return malformed('has an unknown version or command');
  if (length > MAX_HEADER_BYTES) return malformed(`has more than ${MAX_HEADER_BYTES} bytes`);
  if (bytes.length < length) return undefined;
  if (command === LOCAL) return { bytes: length, peer: undefined };
  // The protocol allows using the load balancer's address, but a client could then evade a deny rule.
  const size = ADDRESS_BYTES.get(family);
  if (size === undefined) return malformed('does not name a TCP client over IPv4 or IPv6');
  if (length < FIXED_BYTES + 2 * size + 4) return malformed('is too short for its addresses');
  const source = bytes.subarray(FIXED_BYTES, FIXED_BYTES + size);
  const text = size === 4 ? source.join('.') : source.toString('hex').replace(/(.{4})(?!$)/g, '$1:');
  return {
    bytes: length,
    peer: { address: peerAddress(text)!, port: bytes.readUInt16BE(FIXED_BYTES + 2 * size) },
  };
}

function malformed(what: string): ProxyHeaderFault {
  return { reason: 'proxy-malformed', why: `its PROXY header ${what}` };
}

/** Consumes only the header. Calls `done` once, with `gone` if the socket closes or `late` after `limitMs`. */
export function readProxyHeader(
  socket: Socket,
  isBalancer: boolean,
  limitMs: number,
  done: (opening: ProxyHeader | 'gone' | 'late') => void,
): void {
  let bytes: Buffer = Buffer.alloc(0);
  const finish = (opening: ProxyHeader | 'gone' | 'late'): void => {
    clearTimeout(timer);
    socket.off('data', onData).off('close', onClose);
    done(opening);
  };
  const onClose = (): void => finish('gone');
  const onData = (chunk: Buffer): void => {
    bytes = bytes.length === 0 ? chunk : Buffer.concat([bytes, chunk]);
    const opening = parseProxyHeader(bytes, isBalancer);
    if (opening === undefined) return;
    socket.pause();
    if ('bytes' in opening && opening.bytes < bytes.length) socket.unshift(bytes.subarray(opening.bytes));
    finish(opening);
  };
  const timer = setTimeout(finish, limitMs, 'late');
  socket.on('data', onData).once('close', onClose);
}
