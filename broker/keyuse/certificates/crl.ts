/**
 * Maintains the CRL of one issuer key, and signs it again after each revocation and at half of its validity.
 *
 * The CRL lists every revocation under the issuer's name, whichever key signed the certificate. A CRL without an
 * issuing distribution point is complete for that name (RFC 5280, section 5.2.5), so a verifier could be given one
 * key's CRL in place of another's.
 */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Step } from '../../base/remedy.ts';
import { messageOf } from '../../base/unknown.ts';
import { type Alarm, alarm, alarmText } from '../../common/alarms/alarm.ts';
import { isDiskFull } from '../../common/errors/disk-full.ts';
import { isFutureDated, pruningTime, type ScheduleClock } from '../../common/schedule-clock.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { logAlarm } from '../../common/telemetry/log-alarm.ts';
import { isInService, unsuspendedState } from '../../keys/key-state.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { CertificateStore, RevokedCertificate } from '../../state/tables/certificate-rows.ts';
import type { CrlRow, CrlStore } from '../../state/tables/crl-rows.ts';
import { isRolledBack } from '../../state/tables/key-rows.ts';
import { coalesced } from './coalesced.ts';
import type { IssuerKey, IssuerKeys } from './issuer-keys.ts';
import type { IssuerSigning } from './issuer-signing.ts';

/** Revocations read and encoded per turn of the event loop. */
const PAGE = 500;
/** The delay after a failure, since each failure may write an audit entry. */
const RETRY_MS = 10_000;
/** How long other brokers leave a due CRL to the leader, which may lack the token or the profile. */
const LEADER_GRACE_MS = 5000;
const RUNBOOK = 'docs/runbooks/alerts.md#published-keys-or-crls-are-stale';

export interface CrlOptions {
  readonly store: CertificateStore;
  readonly crlStore: CrlStore;
  readonly cluster?: Cluster | undefined;
  readonly signing: Pick<IssuerSigning, 'rejectionReason' | 'sign'>;
  readonly freezes?: Pick<Freezes, 'isFrozen'>;
  readonly audit: { readonly size: number };
  /** Added to the log's size in CRL numbers if this log succeeds another, whose CRLs verifiers have seen. */
  readonly numberFloor?: number;
  readonly clock: ScheduleClock;
  readonly log: Log;
}

/** Revocations that are in effect but not yet stored, with one element per request. CRLs list them too. */
export type UnstoredRevocations = Set<readonly RevokedCertificate[]>;

type Owner = Pick<CrlRow, 'path' | 'key' | 'version' | 'authorityKeyId'>;

export class Crl {
  readonly owner: Owner;
  /** Undefined if no profile with `crl` has this issuer any more. */
  signer: IssuerKey | undefined;
  /** Explains why verifiers lack, or will soon lack, a CRL that they need. */
  alarm: Alarm | undefined;
  readonly #options: CrlOptions;
  readonly #keys: IssuerKeys;
  readonly #unstored: UnstoredRevocations;
  /** The unstored revocations that the current CRL lists. */
  #listed: ReadonlySet<RevokedCertificate> = new Set();
  #row: CrlRow | undefined;
  /** The last CRL before `#row` that was not dated in the future. */
  #earlier: CrlRow | undefined;
  /** The number of the last CRL signed, even if it was not stored. */
  #number: number;
  #retryAt = 0;
  /** In a cluster, the time from which this broker signs a due CRL although it is not the leader. */
  #signFrom: number | undefined;
  /** True if a caller at this broker is waiting for the next refresh, so it must not be left to the leader. */
  #isAwaited = false;
  readonly #refresh = coalesced(() => this.#renewAndReport());

  constructor(
    options: CrlOptions,
    { keys, unstored }: { readonly keys: IssuerKeys; readonly unstored: UnstoredRevocations },
    { path, key, version, authorityKeyId }: Owner,
    row?: CrlRow,
  ) {
    this.#options = options;
    this.#keys = keys;
    this.#unstored = unstored;
    this.owner = { path, key, version, authorityKeyId };
    this.#row = row;
    this.#number = row?.number ?? 0;
  }

  get problem(): string {
    return this.alarm === undefined ? '' : alarmText(this.alarm);
  }

  /** Undefined if there is no CRL, it has expired, or its key is compromised and so could sign any CRL. */
  get served(): CrlRow | undefined {
    const row = this.#rowForVerifiers();
    const isValid = (row?.nextUpdate ?? 0) > this.#options.clock.now();
    return isValid && !this.#keys.isCompromised(this.owner) ? row : undefined;
  }

  /** Verifiers reject the CRL of a peer whose date is ahead. The earlier one stands in, unless it lacks a revocation. */
  #rowForVerifiers(): CrlRow | undefined {
    const { clock } = this.#options;
    const row = this.#row;
    const earlier = this.#earlier;
    if (row === undefined || earlier === undefined) return row;
    if (!isFutureDated(row.signedAt, clock)) return row;
    if (earlier.covers !== row.covers) return row;
    return earlier.nextUpdate > clock.now() ? earlier : row;
  }

  /** Adopts a stored CRL from any broker, if it is newer. */
  take(row: CrlRow): void {
    if (row.number <= (this.#row?.number ?? 0)) return;
    if (this.#row !== undefined && !isFutureDated(this.#row.signedAt, this.#options.clock))
      this.#earlier = this.#row;
    this.#row = row;
    this.#signFrom = undefined;
    this.#number = Math.max(this.#number, row.number);
  }

  /** True if the key will never issue again, so its certificates should be renewed. */
  get isEnding(): boolean {
    if (this.signer === undefined) return true;
    if (isRolledBack(this.signer.version)) return false;
    return !isInService(unsuspendedState(this.signer.version));
  }

  /** Signs a CRL if one is due. Never rejects. `isUrgent` skips the retry delay and the wait for the leader. */
  refresh(isUrgent: boolean): Promise<void> {
    if (isUrgent) this.#retryAt = 0;
    this.#isAwaited ||= isUrgent;
    return this.#refresh();
  }

  async #renewAndReport(): Promise<void> {
    const { clock, log } = this.#options;
    if (this.#retryAt > clock.now() && this.#retryAt <= clock.now() + RETRY_MS) return;
    const isAwaited = this.#isAwaited;
    this.#isAwaited = false;
    let found: Alarm | undefined;
    try {
      found = await this.#renew(isAwaited);
    } catch (error) {
      this.#retryAt = clock.now() + RETRY_MS;
      found = this.#signingAlarm(messageOf(error));
    }
    if (found !== undefined && found.summary !== this.alarm?.summary) logAlarm(log, found);
    this.alarm = found;
  }

  /** Signs a CRL if one is due, and returns the new value for `alarm`. */
  async #renew(isAwaited: boolean): Promise<Alarm | undefined> {
    const { store, signing, clock, cluster } = this.#options;
    const { signer } = this;
    if (signer === undefined || this.#keys.isCompromised(this.owner)) return this.#retiredKeyAlarm();
    const { issuer, version, profile } = signer;
    if (this.isEnding && unsuspendedState(version) !== 'deactivated') return this.#retiredKeyAlarm();
    if (version.state === 'pre-activation') return undefined;
    // An inactive version signs CRLs only until its last certificate expires.
    if (version.state !== 'active' && (await this.#lastExpiry(true)) < clock.now()) return undefined;
    const rejectionReason = signing.rejectionReason({ operation: 'sign-crl', version });
    if (rejectionReason !== undefined) return this.#signingAlarm(rejectionReason.message);
    // Read the row before the revocations. Any revocation that another broker's CRL lists is stored before that CRL.
    const row = this.#row;
    const covers = await store.lastRevocation(issuer.nameDigest);
    const validityMs = profile.crl!.validity * 1000;
    const age = clock.now() - (row?.signedAt ?? 0);
    const lastsMs = (row?.nextUpdate ?? 0) - (row?.signedAt ?? 0);
    const isLeader = cluster?.isLeader !== false;
    // Only the leader reacts, or brokers with different clocks or policies would keep replacing the CRL.
    const isOther = isLeader && (age < 0 || lastsMs !== validityMs);
    const isListed = this.#unstoredOf(signer).every((one) => this.#listed.has(one));
    if (row?.covers === covers && isListed && !isOther && age < lastsMs / 2) {
      this.#signFrom = undefined;
      if (!isFutureDated(row.signedAt, clock)) return undefined;
      const summary = `the CRL of ${version.id} is dated ${new Date(row.signedAt).toISOString()}, in the future`;
      const note = 'compare the clocks of the brokers';
      const remedy = [{ page: 'docs/runbooks/wrong-clock.md', note }] as const;
      return alarm('crl-future-dated', {
        about: [this.#id],
        summary,
        remedy,
      });
    }
    if (cluster?.writeBlockedReason !== undefined) return this.#signingAlarm(cluster.writeBlockedReason);
    this.#signFrom = Math.min(this.#signFrom ?? Number.POSITIVE_INFINITY, clock.now() + LEADER_GRACE_MS);
    if (isLeader || isAwaited || clock.now() >= this.#signFrom)
      await this.#sign(signer, covers, validityMs, row);
    return undefined;
  }

  #unstoredOf({ issuer }: IssuerKey): readonly RevokedCertificate[] {
    return [...this.#unstored].flat().filter(({ issuerName }) => issuerName === issuer.nameDigest);
  }

  async #sign(
    signer: IssuerKey,
    covers: number,
    validityMs: number,
    before: CrlRow | undefined,
  ): Promise<void> {
    const { issuer, version, profile } = signer;
    const { store, crlStore, cluster, signing, audit, clock, numberFloor = 0 } = this.#options;
    const [{ crlEntries, tbsCrl }, { signed }] = await Promise.all([
      import('./tbs-crl.ts'),
      import('./issuance/der.ts'),
    ]);
    const signedAt = Math.floor(clock.now() / 1000) * 1000;
    const thisUpdate = signedAt - (profile.validity.backdate ?? 0) * 1000;
    const nextUpdate = signedAt + validityMs;
    // An entry stays until it has appeared on a CRL issued after the certificate's expiry (RFC 5280, section 3.3).
    const postponedMs = Math.max(0, signedAt - pruningTime(clock));
    const liveAt = Math.min(thisUpdate - validityMs, this.#row?.signedAt ?? thisUpdate) - postponedMs;
    const unstored = this.#unstoredOf(signer);
    // List each serial once, with its first revocation.
    const missing = new Map(unstored.toReversed().map((one) => [one.serial, one]));
    const pages: Uint8Array[] = [];
    let revoked = 0;
    for (let after: number | undefined = 0; after !== undefined; await new Promise(setImmediate)) {
      const rows = await store.revokedAfter(issuer.nameDigest, liveAt, after, PAGE);
      pages.push(crlEntries(rows, thisUpdate));
      revoked += rows.length;
      for (const { serial } of rows) missing.delete(serial);
      after = rows[PAGE - 1]?.change as number | undefined;
    }
    pages.push(crlEntries([...missing.values()], thisUpdate));
    revoked += missing.size;
    // Each CRL is audited before it is served, so the log grows between CRLs even if the state is lost.
    const number = Math.max(numberFloor + audit.size, this.#number + 1);
    const jose = version.algorithms[0]!;
    const message = tbsCrl({ issuer, jose, number, thisUpdate, nextUpdate, entries: Buffer.concat(pages) });
    const detail = { path: this.owner.path, profile: profile.id, number, revoked, nextUpdate };
    const signature = await signing.sign({
      operation: 'sign-crl',
      version,
      jose,
      publicKey: issuer.spki,
      message,
      detail,
    });
    this.#number = number;
    const row = {
      ...this.owner,
      number,
      signedAt,
      nextUpdate,
      covers,
      revoked,
      der: signed(message, jose, signature),
    };
    const isCurrent = await crlStore.put(row, cluster && (before?.number ?? 0)).catch((error: unknown) => {
      // A full disk must not hide a revocation. A cluster cannot skip the store, which arbitrates CRL numbers.
      if (cluster !== undefined || !isDiskFull(error)) throw error;
      return true;
    });
    if (isCurrent) {
      this.#listed = new Set(unstored);
      return this.take(row);
    }
    const other = cluster && (await crlStore.all()).find(({ path }) => path === row.path);
    if (other === undefined) throw new Error('the state database has a CRL with a higher number');
    // Another broker stored its CRL first, and it may lack the revocation that this one was signed for.
    this.take(other);
    await this.#renew(true);
  }

  /** Returns the expiry time of this key's last certificate, or 0 if there is none. */
  async #lastExpiry(withRevoked: boolean): Promise<number> {
    const { store } = this.#options;
    const { authorityKeyId } = this.owner;
    const ofRevoked = withRevoked ? await store.lastExpiry(authorityKeyId, true) : 0;
    return Math.max(ofRevoked, await store.lastExpiry(authorityKeyId, false));
  }

  /** The key version as commands take it. */
  get #id(): string {
    return `${this.owner.key}@${this.owner.version}`;
  }

  /** Returns the alarm for a key that can no longer sign CRLs, until its certificates have expired. */
  async #retiredKeyAlarm(): Promise<Alarm | undefined> {
    const last = await this.#lastExpiry(this.served !== undefined);
    if (last < this.#options.clock.now()) return undefined;
    const live = `its certificates are valid until ${new Date(last).toISOString()}`;
    if (this.#keys.isCompromised(this.owner)) return this.#compromiseAlarm(live);
    const id = this.#id;
    const { signer } = this;
    const unsigned = this.#signingAlarm(
      signer === undefined ? 'no profile with `crl` has its certificate' : `it is ${signer.version.state}`,
    );
    const steps: Step[] = [];
    if (signer === undefined) {
      const note = "list the issuer's certificate in a profile with `crl` again";
      steps.push({ setting: 'policy:certificateProfiles', note, when: 'it was removed by mistake' });
    }
    // A served CRL would not list these revocations, so they would not end the alarm.
    if (this.served === undefined) {
      const command = lastmileLine`certificates revoke --issuer ${id} --reason-code superseded --yes --reason '…'`;
      steps.push({ command, when: 'they have all been renewed' });
    }
    const summary = `${unsigned.summary}; ${live}`;
    return {
      ...unsigned,
      summary,
      remedy: [
        { command: lastmileLine`certificates list --issuer ${id}`, note: 'list them, and renew each' },
        ...steps,
        { untilMs: last + RETRY_MS },
      ],
    };
  }

  #compromiseAlarm(live: string): Alarm {
    const { key, version } = this.owner;
    const id = this.#id;
    const summary = `${key}#${version} is compromised, its CRL is withdrawn, and ${live}`;
    const note = "have the parent CA revoke the issuer's certificate";
    return alarm('crl-issuer-compromised', {
      about: [id],
      summary,
      remedy: [
        { page: RUNBOOK, note },
        {
          command: lastmileLine`certificates revoke --issuer ${id} --reason-code cACompromise --yes --reason '…'`,
        },
      ],
    });
  }

  #signingAlarm(why: string): Alarm {
    const { served, owner } = this;
    const left =
      served === undefined
        ? 'none is served, so verifiers that check revocation reject its certificates'
        : `the last one lacks later revocations and expires at ${new Date(served.nextUpdate).toISOString()}`;
    return alarm(served === undefined ? 'crl-missing' : 'crl-unsigned', {
      about: [this.#id],
      summary: `${owner.key}#${owner.version} cannot sign a CRL (${why}): ${left}`,
      remedy: [{ page: RUNBOOK, note: 'make the key usable' }, ...this.#liftingSteps()],
    });
  }

  /** Returns the commands that lift an operator's restrictions on the key. */
  #liftingSteps(): Step[] {
    const { key } = this.owner;
    const when = 'the key is safe to use';
    const steps: Step[] = [];
    if (this.#options.freezes?.isFrozen('key', key)) {
      steps.push({ command: lastmileLine`unfreeze key ${key} --reason '…'`, when });
    }
    if (this.signer?.version.state === 'suspended') {
      steps.push({ command: lastmileLine`keys resume ${this.#id} --reason '…'`, when });
    }
    return steps;
  }
}
