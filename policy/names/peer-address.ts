/** Normalizes IP addresses. IPv4 is dotted, even if reported as `::ffff:10.0.0.7`. IPv6 follows RFC 5952, with no zone. */

export function peerAddress(text: string): string | undefined {
  if (isIpv4(text)) return text;
  const groups = groupsOf(text);
  if (groups === undefined) return undefined;
  const [a = 0, b = 0] = groups.slice(6);
  if (groups.slice(0, 5).every((group) => group === 0) && groups[5] === 0xffff)
    return [a >> 8, a & 255, b >> 8, b & 255].join('.');
  return compressed(groups);
}

export function joinHostPort(host: string, port: number): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Returns the address part of `address:port`. Also accepts IPv6 without brackets, as in some stored audit entries. */
export function hostOfPeer(peer: string): string {
  const colon = peer.lastIndexOf(':');
  if (colon < 0) return peer;
  return peer.startsWith('[') ? peer.slice(1, colon - 1) : peer.slice(0, colon);
}

/** Returns the smallest network that one party is assumed to control: an IPv4 address or an IPv6 /64. */
export function peerNetwork(address: string): string {
  const one = peerAddress(address) ?? address;
  const groups = one.includes(':') ? groupsOf(one) : undefined;
  return groups === undefined ? one : `${compressed([...groups.slice(0, 4), 0, 0, 0, 0])}/64`;
}

function isIpv4(text: string): boolean {
  const parts = text.split('.');
  return parts.length === 4 && parts.every((part) => /^(0|[1-9]\d{0,2})$/.test(part) && Number(part) < 256);
}

/** Returns the eight 16-bit groups of an IPv6 address. */
export function groupsOf(text: string): number[] | undefined {
  const [address = ''] = text.split('%', 1);
  const halves = address.split('::');
  if (halves.length > 2) return undefined;
  const [head, tail] = halves.map(groupsOfHalf);
  if (head === undefined || (halves.length === 2 && tail === undefined)) return undefined;
  if (tail === undefined) return head.length === 8 ? head : undefined;
  const zeros = 8 - head.length - tail.length;
  return zeros < 1 ? undefined : [...head, ...Array.from({ length: zeros }, () => 0), ...tail];
}

function groupsOfHalf(half: string, at: number, all: readonly string[]): number[] | undefined {
  if (half === '') return all.length === 2 ? [] : undefined;
  const parts = half.split(':');
  const last = parts.at(-1) ?? '';
  // Dotted IPv4 notation is valid only at the end of an address.
  if (isIpv4(last) && at === all.length - 1) {
    const [a = 0, b = 0, c = 0, d = 0] = last.split('.').map(Number);
    parts.splice(-1, 1, (a * 256 + b).toString(16), (c * 256 + d).toString(16));
  }
  return parts.every((part) => /^[0-9a-f]{1,4}$/i.test(part))
    ? parts.map((part) => Number.parseInt(part, 16))
    : undefined;
}

/** Replaces the first longest run of two or more zero groups with `::`. */
function compressed(groups: readonly number[]): string {
  let [start, length] = [0, 1];
  for (let at = 0; at < 8; at++) {
    let end = at;
    while (groups[end] === 0) end++;
    if (end - at > length) [start, length] = [at, end - at];
  }
  const text = (part: readonly number[]): string => part.map((group) => group.toString(16)).join(':');
  return length < 2 ? text(groups) : `${text(groups.slice(0, start))}::${text(groups.slice(start + length))}`;
}
