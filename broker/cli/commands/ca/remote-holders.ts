/** Finds, in the policy and the audit log, the holders of a CA's certificates that this host's files do not cover. */

import { hash, type X509Certificate } from 'node:crypto';
import { statSync } from 'node:fs';
import { History } from '../../../audit/history/history.ts';
import { messagesOf, verdictOf } from '../../../audit/history/verdict.ts';
import { countAll } from '../../../audit/query/queries.ts';
import { commandName } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import type { LastmileConfig } from '../../../server/config/config.ts';
import { brokerQueries } from '../../investigation/query/broker-queries.ts';
import type { CliContext } from '../../shared/context.ts';
import { type Eligibility, isIdentityFrozen, refusalOf } from './authority/eligibility.ts';
import type { Inventory } from './holders.ts';
import { isInProfile } from './stored-pem.ts';

/** The allowed requests of one identity from one address under one CA. Times are in milliseconds. */
interface Sighting {
  readonly spiffeId: string;
  readonly peer: string;
  readonly ca: string;
  readonly first: number;
  readonly last: number;
}

/** How long a running client may take to use a changed file. The SDK rereads its files every second. */
export const RELOAD_MS = 2000;
const LOOK_BACK_MS = 90 * 86_400_000;

export const isLoopback = (host: string): boolean => /^((::ffff:)?127\.|\[?::1\]?$|localhost$)/.test(host);

/** The CA's value in the audit log's `ca` dimension. */
export const authorityOf = ({ publicKey }: X509Certificate): string =>
  hash('sha256', publicKey.export({ type: 'spki', format: 'der' }));

/** Reads one broker's log, and warns of each gap that may hide a caller. */
export async function readSightings(context: CliContext, client: ControlClient): Promise<Sighting[]> {
  const since = new Date(Date.now() - LOOK_BACK_MS).toISOString();
  const history = new History([{ origin: '', log: brokerQueries(client) }]);
  const include = `search a copy with ${commandName('audit query')}`;
  const { found, gaps } = await history.ask(
    (log) => countAll(log, { since, decision: 'allow' }, ['workload', 'peer', 'ca']),
    { about: 'matches', since, include },
  );
  for (const message of messagesOf(verdictOf(gaps, 'absence').blocking)) {
    context.warn?.(`callers on other hosts may be missing from this check: ${message}`);
  }
  return found.groups.map(({ values: [spiffeId = '', peer = '', ca = ''], firstAt, lastAt }) => ({
    spiffeId,
    peer,
    ca,
    first: Date.parse(firstAt),
    last: Date.parse(lastAt),
  }));
}

export interface Survey {
  readonly config: LastmileConfig;
  readonly inventory: Inventory;
  readonly eligibility: Eligibility;
  readonly sightings: readonly Sighting[];
}

const isEntitled = ({ hasAccess, freezes }: Eligibility, spiffeId: string): boolean =>
  hasAccess(spiffeId) && !isIdentityFrozen(freezes, spiffeId);

/** Returns the identities with access that have no certificate here, unless they are known to use another issuer. */
export function unreachable(
  { config, inventory, eligibility, sightings }: Survey,
  roots: readonly X509Certificate[],
): string[] {
  const authorities = roots.map(authorityOf);
  const here = new Set(inventory.holders.flatMap(({ names }) => names));
  const seen = Map.groupBy(sightings, ({ spiffeId }) => spiffeId);
  return [...new Set([...eligibility.named, ...seen.keys()])].sort().filter((id) => {
    if (!id.startsWith(`spiffe://${config.trustDomain}/`)) return false;
    if (here.has(id) || !isEntitled(eligibility, id)) return false;
    const uses = seen.get(id);
    if (uses) return uses.some(({ ca }) => authorities.includes(ca));
    if (config.peopleCa && id.startsWith(config.peopleCa.prefix)) return false;
    return !inventory.external.has(id);
  });
}

/** Returns the callers that removing `roots` would lock out, as far as the sightings show. */
export function stragglers(
  { inventory, eligibility, sightings }: Survey,
  roots: readonly X509Certificate[],
): string[] {
  const authorities = roots.map(authorityOf);
  const isOld = ({ ca }: Sighting): boolean => authorities.includes(ca);
  const moved = Map.groupBy(
    sightings.filter((one) => !isOld(one) && one.ca !== ''),
    ({ spiffeId }) => spiffeId,
  );
  const holders = new Map(inventory.holders.map((holder) => [holder.names[0], holder]));
  function isBehind({ spiffeId, peer, last }: Sighting): boolean {
    if (!isEntitled(eligibility, spiffeId)) return false;
    const holder = holders.get(spiffeId);
    if (holder && refusalOf(eligibility, holder) !== undefined) return false;
    const later = moved.get(spiffeId) ?? [];
    if (later.some((one) => one.peer === peer && one.last >= last)) return false;
    // An idle local client reads the new file at its next request.
    if (holder?.keyFile && !isInProfile(holder.file) && isLoopback(peer)) {
      return last > statSync(holder.file).mtimeMs + RELOAD_MS;
    }
    // An address that fell silent before the identity moved belongs to a replaced machine.
    return later.length === 0 || later.some(({ first }) => first < last);
  }
  const behind = sightings
    .filter(isOld)
    .filter(isBehind)
    .map(({ spiffeId, peer }) => `${spiffeId} at ${peer}`);
  return [...new Set(behind)];
}

/** Returns the hosts that renew their own certificates, and may have an unexpired one that depends on `roots`. */
export function unmovedLines(
  { config, eligibility, sightings }: Survey,
  roots: readonly X509Certificate[],
  next: X509Certificate,
): string[] {
  const { workloads, lifetimeMs } = config.renewal;
  const authorities = roots.map(authorityOf);
  const nextAuthority = authorityOf(next);
  const hostOf = ({ spiffeId, peer }: Sighting): string => `${spiffeId} at ${peer}`;
  const moved = Map.groupBy(
    sightings.filter(({ ca }) => ca === nextAuthority),
    hostOf,
  );
  const behind = sightings
    .filter(({ ca, last }) => authorities.includes(ca) && last > Date.now() - lifetimeMs)
    .filter(({ spiffeId }) => workloads.includes(spiffeId) && isEntitled(eligibility, spiffeId))
    .filter((old) => !moved.get(hostOf(old))?.some(({ last }) => last >= old.last));
  return [...new Set(behind.map(hostOf))];
}

export function abridged(items: readonly string[]): string {
  const shown = items.slice(0, 20).join(', ');
  return items.length > 20 ? `${shown} and ${items.length - 20} more` : shown;
}
