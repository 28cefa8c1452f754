/**
 * The CRL of one key of an issuer: signed again after each revocation, and when half of its validity has passed.
 *
 * It lists what was revoked under the issuer's name, whichever key signed the certificate: a CRL without an issuing distribution
 * point is complete for that name (RFC 5280, section 5.2.5), so a verifier may be shown that of one key in place of another's.
 */

import { lastmile } from '../../common/command-hint.ts';
import { isDiskFull } from '../../common/errors/disk-full.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { CertificateStore, RevokedCertificate } from '../../state/tables/certificate-rows.ts';
import type { CrlRow, CrlStore } from '../../state/tables/crl-rows.ts';
import type { OwnSigning } from '../operations/own-signing.ts';
import { coalesced } from './coalesced.ts';
import type { IssuerKey, IssuerKeys } from './issuer-keys.ts';

/** Revocations that are read and encoded in one turn of the event loop. */
const PAGE = 500;
/** After a failure, which may have cost an entry of the log. */
const RETRY_MS = 10_000;
/** How long another broker leaves one that is due to the steward, which may lack the token or the profile. */
const STEWARD_MS = 5000;

export interface CrlOptions {
  readonly store: CertificateStore;
  readonly crlStore: CrlStore;
  readonly cluster?: Cluster | undefined;
  readonly signing: Pick<OwnSigning, 'objection' | 'sign'>;
  readonly audit: { readonly size: number };
  /** Added to the size of a log that follows another, whose CRLs verifiers have seen. */
  readonly numberFloor?: number;
  /** Milliseconds of the Unix epoch, and how far that may be wrong. */
  readonly clock: { now(): number; doubtMs(): number };
  readonly log: Log;
}

/** Revocations that are in effect and not stored yet, one element per request. CRLs list them too. */
export type UnstoredRevocations = Set<readonly RevokedCertificate[]>;

type Owner = Pick<CrlRow, 'path' | 'key' | 'version' | 'authorityKeyId'>;

export class Crl {
  readonly owner: Owner;
  /** Undefined: no profile with `crl` has this issuer any more. */
  signer: IssuerKey | undefined;
  /** Why verifiers lack a CRL that they need, or soon will; empty: nothing is wrong. */
  problem = '';
  readonly #options: CrlOptions;
  readonly #keys: IssuerKeys;
  readonly #unstored: UnstoredRevocations;
  /** The unstored revocations that the current CRL lists. */
  #listed: ReadonlySet<RevokedCertificate> = new Set();
  #row: CrlRow | undefined;
  /** Of the last one that was signed, whether or not the store then took it. */
  #number: number;
  #retryAt = 0;
  /** In a cluster: from when on this broker signs one that is due although it is not the steward. */
  #signFrom: number | undefined;
  /** Somebody waits for the next look here, and not at the steward. */
  #isAsked = false;
  readonly #refresh = coalesced(() => this.#look());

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

  /** Undefined: there is none that may be believed. Whoever has a compromised key signs any CRL with it. */
  get served(): CrlRow | undefined {
    const isValid = (this.#row?.nextUpdate ?? 0) > this.#options.clock.now();
    return isValid && !this.#keys.isCompromised(this.owner) ? this.#row : undefined;
  }

  /** One that the state has, of whichever broker. */
  take(row: CrlRow): void {
    if (row.number <= (this.#row?.number ?? 0)) return;
    this.#row = row;
    this.#signFrom = undefined;
    this.#number = Math.max(this.#number, row.number);
  }

  /** The key will never issue again, so holders should renew its certificates. */
  get isEnding(): boolean {
    return !['pre-activation', 'active', 'suspended'].includes(this.signer?.version.state ?? '');
  }

  /** Signs another if one is due. Never rejects. `isUrgent`: also soon after a failure. */
  refresh(isUrgent: boolean): Promise<void> {
    if (isUrgent) this.#retryAt = 0;
    this.#isAsked ||= isUrgent;
    return this.#refresh();
  }

  async #look(): Promise<void> {
    const { clock, log } = this.#options;
    if (this.#retryAt > clock.now() && this.#retryAt <= clock.now() + RETRY_MS) return;
    const isAsked = this.#isAsked;
    this.#isAsked = false;
    let problem: string;
    try {
      problem = await this.#renew(isAsked);
    } catch (error) {
      this.#retryAt = clock.now() + RETRY_MS;
      problem = this.#unsigned(error instanceof Error ? error.message : String(error));
    }
    if (problem !== '' && problem !== this.problem) log('warn', problem);
    this.problem = problem;
  }

  /** @returns what `problem` is to be */
  async #renew(isAsked: boolean): Promise<string> {
    const { store, signing, clock, cluster } = this.#options;
    const { signer } = this;
    if (signer === undefined || this.#keys.isCompromised(this.owner)) return this.#ending();
    const { issuer, version, profile } = signer;
    if (this.isEnding && version.state !== 'deactivated') return this.#ending();
    if (version.state === 'pre-activation') return '';
    // A version that is out of use signs only for as long as its certificates live.
    if (version.state !== 'active' && (await this.#lastExpiry(true)) < clock.now()) return '';
    const objection = signing.objection({ operation: 'sign-crl', version });
    if (objection !== undefined) return this.#unsigned(objection.message);
    // Before the revocations: those that another broker's CRL has are in the state before it.
    const row = this.#row;
    const covers = await store.lastRevocation(issuer.nameDigest);
    const validityMs = profile.crl!.validity * 1000;
    const age = clock.now() - (row?.signedAt ?? 0);
    const lastsMs = (row?.nextUpdate ?? 0) - (row?.signedAt ?? 0);
    const isSteward = cluster?.isSteward !== false;
    // Brokers whose clocks or policies differ are not to replace each other's for ever.
    const isOther = isSteward && (age < 0 || lastsMs !== validityMs);
    const isListed = this.#unstoredOf(signer).every((one) => this.#listed.has(one));
    if (row?.covers === covers && isListed && !isOther && age < lastsMs / 2) {
      this.#signFrom = undefined;
      return '';
    }
    if (cluster?.obstacle !== undefined) return this.#unsigned(cluster.obstacle);
    this.#signFrom ??= clock.now() + STEWARD_MS;
    if (isSteward || isAsked || clock.now() >= this.#signFrom)
      await this.#sign(signer, covers, validityMs, row);
    return '';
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
    // An entry stays until it has been on a CRL from after the certificate's expiry (RFC 5280, section 3.3).
    const liveAt = Math.min(thisUpdate - validityMs, this.#row?.signedAt ?? thisUpdate);
    const unstored = this.#unstoredOf(signer);
    // Each serial is listed once, and its first revocation stands.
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
    // Each CRL has an entry before it is served: the size of the log grows from one to the next, whatever the state has lost.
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
      // A full disk must not keep a revocation from verifiers. In a cluster the store decides between brokers' CRL numbers.
      if (cluster !== undefined || !isDiskFull(error)) throw error;
      return true;
    });
    if (isCurrent) {
      this.#listed = new Set(unstored);
      return this.take(row);
    }
    const other = cluster && (await crlStore.all()).find(({ path }) => path === row.path);
    if (other === undefined) throw new Error('the state has a CRL with a higher number');
    // Another broker came first, perhaps without the revocation that this one was signed for.
    this.take(other);
    await this.#renew(true);
  }

  /** When the last certificate of this key expires; 0 if there is none. */
  async #lastExpiry(withRevoked: boolean): Promise<number> {
    const { store } = this.#options;
    const { authorityKeyId } = this.owner;
    const ofRevoked = withRevoked ? await store.lastExpiry(authorityKeyId, true) : 0;
    return Math.max(ofRevoked, await store.lastExpiry(authorityKeyId, false));
  }

  /** Of a key that signs no CRL any more: that is a problem for as long as its certificates live. */
  async #ending(): Promise<string> {
    const { key, version } = this.owner;
    const last = await this.#lastExpiry(this.served !== undefined);
    if (last < this.#options.clock.now()) return '';
    const id = `${key}@${version}`;
    const live = `its certificates live until ${new Date(last).toISOString()}`;
    if (this.#keys.isCompromised(this.owner))
      return `${key}#${version} is compromised, its CRL is withdrawn, and ${live}: have the parent CA revoke the issuer's certificate, and run ${lastmile`certificates revoke --issuer ${id} --reason-code cACompromise --reason '…'`}`;
    const why =
      this.signer === undefined
        ? 'no profile with `crl` has its certificate'
        : `it is ${this.signer.version.state}`;
    return `${this.#unsigned(why)}; ${live}: have them renewed, ${lastmile`certificates list --issuer ${id}`} names them`;
  }

  #unsigned(why: string): string {
    const { served, owner } = this;
    const left =
      served === undefined
        ? 'none is served, and verifiers who check refuse its certificates'
        : `the last one lacks later revocations and ends at ${new Date(served.nextUpdate).toISOString()}`;
    return `${owner.key}#${owner.version} signs no CRL (${why}): ${left}`;
  }
}
