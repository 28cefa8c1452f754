/** Builds the OCSF objects for who made a request, from where, and for which key. */

import { hostOfPeer, peerAddress } from '../../../../policy/names/peer-address.ts';
import { integerOf, type Members, textOf } from './values.ts';

const BROKER = 'lastmile';
const MAX_PORT = 65_535;

export function userOf({ subject, credential }: Members): object {
  const name = textOf(subject) ?? 'unknown';
  const type = name === BROKER ? { type_id: 3, type: 'System' } : {};
  return { uid: name, name, ...type, credential_uid: textOf(credential) };
}

export function actorOf(entry: Members): object {
  const rule = textOf(entry['rule']);
  const hash = textOf(entry['policy']);
  const policy = (rule ?? hash) === undefined ? undefined : { name: rule, uid: hash };
  const decision = entry['decision'] === 'allow' ? 'Allowed' : 'Denied';
  return { user: userOf(entry), authorizations: [{ decision, policy }] };
}

/** Returns only a name for the broker's own entries and for counted denials, which have no address. */
export function sourceOf(entry: Members): object {
  const peer = textOf(entry['peer']) ?? '';
  const ip = peerAddress(hostOfPeer(peer));
  if (ip !== undefined) return { ip, port: portOf(peer) };
  const bare = peerAddress(peer);
  if (bare !== undefined) return { ip: bare };
  return { name: entry['subject'] === BROKER && entry['kind'] !== 'refusals' ? BROKER : 'unknown' };
}

function portOf(peer: string): number | undefined {
  const port = Number(/:(\d+)$/.exec(peer)?.[1]);
  return port <= MAX_PORT ? port : undefined;
}

export function keyOf({ key, version }: Members): object | undefined {
  const name = textOf(key);
  if (name === undefined) return undefined;
  return { type: 'key', name, version: integerOf(version)?.toString() };
}
