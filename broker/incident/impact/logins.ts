/** Finds the logins and subordinate CAs that a compromised caller obtained, their uses, and whether they still work. */

import { spiffeIdOrUndefined } from '../../../policy/rule/scope.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { acceptSteps } from '../../audit/history/gap-advice.ts';
import { verdictOf } from '../../audit/history/verdict.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { advice, mention } from '../../common/advice.ts';
import type { CertificateSummary } from '../../state/tables/certificate-rows.ts';
import {
  credentialsIn,
  distinct,
  MAX_CREDENTIALS,
  newestCredentials,
  type SeenCredential,
} from './credential-keys.ts';
import { type Freezes, isCallerFrozen } from './freezes.ts';
import { cite, type LogSnapshot, RELEASED } from './log-snapshot.ts';
import { DEFAULT_EXAMINED, type ImpactQuery, type Login } from './report.ts';
import { revokedCertificates } from './results.ts';
import { isAdministrator } from './unfrozen-credentials.ts';

/** The longest chain of certificates, each requested with the one before, that is traced. */
const MAX_DEPTH = 16;
/** Without the database, a revocation applies at its broker and replicates later, with no further entry. */
const APPLIED: Filter = {
  anyOf: [{ performed: 'yes' }, { performed: 'unknown', reason: 'STATE_UNAVAILABLE' }],
};

interface IssuedLogin {
  readonly snapshot: LogSnapshot;
  readonly entry: Entry;
  readonly certificate: CertificateSummary;
  readonly isCa: boolean;
  readonly workload: string;
  readonly key: string | undefined;
}

export interface TracedLogin extends IssuedLogin {
  readonly uses: readonly SeenCredential[];
}

interface CertificateFacts {
  readonly uri?: readonly string[];
  readonly ca?: boolean;
  readonly possession?: string;
  readonly publicKey?: { readonly sha256?: string };
}

/** @param requesters matches the compromised caller's entries in each log */
export async function traceLogins(
  requesters: ReadonlyMap<LogSnapshot, Filter>,
  query: ImpactQuery,
): Promise<TracedLogin[]> {
  const snapshots = [...requesters.keys()];
  for (const snapshot of snapshots) noteMissingHistory(snapshot);
  const traced: TracedLogin[] = [];
  let derived: Filter | undefined;
  for (let depth = 0; depth < MAX_DEPTH; depth++) {
    const issued: IssuedLogin[] = [];
    for (const [snapshot, own] of requesters) {
      const known = new Set(traced.filter((one) => one.snapshot === snapshot).map(({ entry }) => entry.leaf));
      const found = await issuedTo(snapshot, derived ?? own, query);
      issued.push(...found.filter(({ entry }) => !known.has(entry.leaf)));
    }
    const logins = await withUses(snapshots, issued);
    traced.push(...logins);
    const anyOf = requestsWith(logins);
    if (anyOf.length === 0) return traced;
    derived = { anyOf };
  }
  snapshots[0]?.gaps.add(`certificates that derive from one another were traced only ${MAX_DEPTH} deep`);
  return traced;
}

/** Returns filters that together match the requests with these logins, and with any certificate under these CAs. */
export function requestsWith(logins: readonly TracedLogin[]): Filter[] {
  const credential = newestCredentials(
    [],
    logins.flatMap(({ uses }) => uses),
  );
  const ca = caKeysOf(logins);
  return [...(credential.length > 0 ? [{ credential }] : []), ...(ca.length > 0 ? [{ ca }] : [])];
}

export function caKeysOf(logins: readonly TracedLogin[]): string[] {
  return distinct(logins.filter(({ isCa }) => isCa).map(({ key }) => key));
}

/** An administrator's acceptance turns the doubt into an assumption. A window that reaches the gap stays incomplete. */
function noteMissingHistory(snapshot: LogSnapshot): void {
  const { historyGaps, containmentUnknown, containmentAssumes, notes } = snapshot;
  if (historyGaps.length === 0) return;
  const check = mention('certificates list');
  if (verdictOf(historyGaps, 'listing').status === 'accepted') {
    containmentAssumes.add(advice`no login or CA from the accepted gap is still valid (check ${check})`);
    return;
  }
  containmentUnknown.add(
    advice`a login or CA from entries that are missing may still be valid, so check ${check}`,
  );
  for (const line of acceptSteps(historyGaps)) notes.add(line);
}

async function withUses(
  snapshots: readonly LogSnapshot[],
  issued: readonly IssuedLogin[],
): Promise<TracedLogin[]> {
  if (issued.length === 0) return [];
  const workload = distinct(issued.map((login) => login.workload));
  const seen = await credentialsIn(snapshots, { workload });
  const byName = Map.groupBy(seen, (one) => one.workload);
  return issued.map((login) => ({
    ...login,
    uses: (byName.get(login.workload) ?? []).filter((one) => isUseOf(login, one)),
  }));
}

async function issuedTo(snapshot: LogSnapshot, filter: Filter, query: ImpactQuery): Promise<IssuedLogin[]> {
  const start = query.since === undefined ? 0 : Date.parse(query.since);
  // A certificate of any age may be valid in the window.
  const issuing = { ...RELEASED, operation: 'sign-certificate', until: query.until };
  const logins: IssuedLogin[] = [];
  // `examine` records the gap if the window has more certificates than this.
  const most = query.examine ?? Math.max(query.limit, DEFAULT_EXAMINED);
  const { total } = await snapshot.count([issuing, filter]);
  if (total > most) {
    snapshot.containmentUnknown.add(
      advice`only the newest ${String(most)} of ${String(total)} certificates were searched for logins and CAs, so run ${mention('audit impact --examine')} with a higher limit`,
    );
  }
  for await (const page of snapshot.pages([issuing, filter], most)) {
    const found = page.flatMap((entry) => loginOf(snapshot, entry) ?? []);
    logins.push(...found.filter(({ certificate }) => certificate.notAfter >= start));
    if (logins.length <= MAX_CREDENTIALS) continue;
    snapshot.gaps.add(`only the last ${MAX_CREDENTIALS} logins were traced: shorten the window`);
    break;
  }
  return logins.slice(0, MAX_CREDENTIALS);
}

/** In entries without `hasOrigin`, any leaf certificate for an ID in the requester's trust domain counts. */
function loginOf(snapshot: LogSnapshot, entry: Entry): IssuedLogin | undefined {
  const certificate = entry.detail?.['certificate'] as CertificateSummary | undefined;
  if (certificate === undefined) return undefined;
  const facts = (entry.inputs?.['typed'] as { readonly facts?: CertificateFacts } | undefined)?.facts;
  // The key of a self-signed certificate stays on its token.
  if (facts?.possession === 'self') return undefined;
  const key = facts?.publicKey?.sha256;
  if (facts?.ca === true)
    return { snapshot, entry, certificate, isCa: true, workload: certificate.name, key };
  const id = spiffeIdOrUndefined(facts?.uri?.[0] ?? /spiffe:\S+/.exec(certificate.name)?.[0] ?? '');
  if (id === undefined) return undefined;
  if (!hasOrigin(entry) && id.trustDomain !== spiffeIdOrUndefined(entry.subject)?.trustDomain)
    return undefined;
  return { snapshot, entry, certificate, isCa: false, workload: id.id, key };
}

/** A lifecycle entry has its version in `detail`. */
function versionChangedBy({ key, version, detail }: Entry): string {
  const settings = detail?.['settings'] as { readonly version?: number } | undefined;
  return `${key}@${settings?.version ?? version}`;
}

function hasOrigin({ detail }: Entry): boolean {
  return detail?.['hasOrigin'] === true;
}

function isUseOf({ key, certificate }: IssuedLogin, seen: SeenCredential): boolean {
  if (key !== undefined && seen.key !== undefined) return key === seen.key;
  if (Date.parse(seen.lastAt) < certificate.notBefore) return false;
  if (Date.parse(seen.firstAt) > certificate.notAfter) return false;
  seen.snapshot.notes.add(
    "entries without a recorded key count as a login's if they have its name and fall in its lifetime",
  );
  return true;
}

/** Returns the logins that this log's broker issued, with those that still work first. */
export async function describeLogins(
  snapshot: LogSnapshot,
  traced: readonly TracedLogin[],
  freezes: Freezes,
  now: number,
): Promise<Login[]> {
  const own = new Map(traced.filter((one) => one.snapshot === snapshot).map((one) => [one.entry.leaf, one]));
  if (own.size === 0) return [];
  const revoked = await revokedCertificates(snapshot, APPLIED);
  const compromises = await snapshot.everywhere([
    { kind: 'method', operation: 'Admin.CompromiseKeyVersion', performed: 'yes' },
  ]);
  const compromised = Map.groupBy(compromises, ({ entry }) => versionChangedBy(entry));
  // The freeze of a name does not stop an administrator.
  const liftable = new Set<string>();
  const logged = freezes.forAdvice();
  for (const name of distinct([...own.values()].map(({ workload }) => workload))) {
    if (!logged.has(`workload ${name}`)) continue;
    if (await isAdministrator(snapshot, name)) liftable.add(`workload ${name}`);
  }
  const isBinding = (name: string): boolean => !liftable.has(name) && freezes.has(name);

  function isRevoked({ authorityKeyId, serial }: CertificateSummary): boolean {
    const subject = `${authorityKeyId} ${serial}`;
    const citations = revoked.get(subject);
    if (citations === undefined) return false;
    snapshot.relyOn({ kind: 'revocation', subject }, citations);
    return true;
  }

  function isCompromised(subject: string): boolean {
    const citations = compromised.get(subject)?.map(({ entry, origin }) => cite(entry, origin));
    if (citations === undefined) return false;
    snapshot.relyOn({ kind: 'compromise', subject }, citations);
    return true;
  }

  function statusOf({ entry, certificate, isCa, workload, key }: TracedLogin): Login['status'] {
    if (certificate.notAfter < now) return 'expired';
    if (!isCa && isBinding(`workload ${workload}`)) return 'frozen';
    if (!isCa && freezes.has(`credential ${key}`)) return 'frozen';
    if (isRevoked(certificate)) return 'revoked';
    if (isCompromised(`${entry.key}@${entry.version}`)) return 'revoked';
    if (!hasOrigin(entry)) return 'valid';
    return isCallerFrozen(entry, isBinding) ? 'suspended' : 'valid';
  }

  const logins = [...own.values()].map((login) => ({
    ...cite(login.entry),
    isCa: login.isCa,
    workload: login.workload,
    requester: login.entry.subject,
    serial: login.certificate.serial,
    expiresAt: new Date(login.certificate.notAfter).toJSON(),
    status: statusOf(login),
  }));
  return logins.sort((one, other) => Number(other.status === 'valid') - Number(one.status === 'valid'));
}
