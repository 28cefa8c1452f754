/** Finds the versions of a key and their public keys, in the catalog and in audit entries. */

import { createPublicKey } from 'node:crypto';
import { CATALOG_RECORD } from '../../../audit/entry/entry-details.ts';
import type { Entry } from '../../../audit/entry/entry-format.ts';
import { publicKeySha256 } from '../../../common/crypto/public-key-digest.ts';
import type { Detail } from '../log-records.ts';
import { type HeldKey, UNKNOWN_DIGEST, type VersionName } from './attested-versions.ts';
import type { KeyFacts } from './collect.ts';

/** What a `key-proof` entry says about a version on one token. */
interface Proof<Source> extends VersionName {
  readonly serial: string;
  /** Absent for a secret key, and in entries that record no digest. */
  readonly sha256: string | undefined;
  readonly source: Source;
}

type Binding<Source> = Proof<Source> & { readonly sha256: string };

export const CREATIONS: readonly string[] = [
  'init',
  'Admin.CreateKey',
  'Admin.ImportKey',
  'Admin.PrepareKeyVersion',
];

/** Returns the entries that bind a version to a public key, except those that a later entry withdraws. */
export function bindingsIn<Source extends Entry>(entries: readonly Source[]): Binding<Source>[] {
  const withdrawn = proofsIn(entries.filter(isWithdrawal));
  const isWithdrawn = (proof: Proof<Source>): boolean =>
    withdrawn.some(
      (one) =>
        isSameReplica(one, proof) && one.sha256 === proof.sha256 && one.source.time >= proof.source.time,
    );
  return proofsIn(entries.filter(isAllowed))
    .filter((proof): proof is Binding<Source> => proof.sha256 !== undefined)
    .filter((proof) => !isWithdrawn(proof));
}

/** A token that passed a test of a version has a public key, even if no entry says which. */
export function keysInEntries(entries: readonly Entry[]): HeldKey[] {
  const passed = proofsIn(entries.filter(isAllowed));
  const software = softwareProofsIn(entries);
  const bindings = bindingsIn(entries);
  const unknown = passed
    .filter((proof) => proof.sha256 === undefined && !bindings.some((one) => isSameReplica(one, proof)))
    .map((proof) => ({ ...proof, sha256: UNKNOWN_DIGEST }));
  const provenances = provenancesIn(entries, bindings);
  return [...bindings, ...unknown].map(({ key, version, serial, sha256 }) => ({
    key,
    version,
    serial,
    sha256,
    isLogged: sha256 !== UNKNOWN_DIGEST,
    isOnSoftware: software.some((one) => one.serial === serial),
    provenance: provenances.get(`${key}@${version}`),
  }));
}

/** Returns the self-tests, passed or not, that reported a software token. */
export function softwareProofsIn<Source extends Entry>(entries: readonly Source[]): Proof<Source>[] {
  return proofsIn(entries).filter(({ source }) => source.detail?.['custody'] === 'software');
}

/**
 * Finds the versions that reached a token in wrapped form. No entry says that a version is replicated, but a new
 * version is self-tested on its tokens before its creation is logged, and only replicas then share a public key.
 */
function provenancesIn(entries: readonly Entry[], bindings: readonly Binding<Entry>[]): Map<string, string> {
  const provenances = new Map<string, string>();
  const passed = proofsIn(entries.filter(isAllowed));
  for (const creation of entries.filter(isCreation)) {
    const { key, version } = namedVersion(creation);
    const early = passed.filter(
      (one) => one.key === key && one.version === version && one.source.time <= creation.time,
    );
    const first = bindings.filter((binding) => early.some((one) => isSameReplica(one, binding)));
    const isShared = first.some((a) => first.some((b) => a.sha256 === b.sha256 && a.serial !== b.serial));
    if (creation.detail?.['source'] === 'wrapped') provenances.set(`${key}@${version}`, 'imported');
    else if (isShared && creation.operation !== 'Admin.ImportKey') {
      provenances.set(`${key}@${version}`, 'replicated');
    }
  }
  return provenances;
}

/** A dossier's author chooses its receipts, so every number below a known version counts too. */
export function versionsInEntries(entries: readonly Entry[]): VersionName[] {
  const newest = new Map<string, number>();
  const shown = [...keysInEntries(entries), ...entries.filter(showsVersion).map(namedVersion)];
  for (const { key, version } of shown) {
    if (key !== undefined && version !== undefined) newest.set(key, Math.max(version, newest.get(key) ?? 0));
  }
  return [...newest].flatMap(([key, length]) => Array.from({ length }, (_, i) => ({ key, version: i + 1 })));
}

/**
 * Includes a public key that only the log has, so that evidence for the catalog's key does not cover an earlier one.
 * None counts as logged, because only an entry with a receipt shows that.
 */
export function keysInFacts({ key, versions, loggedKeys, softwareTests }: KeyFacts): HeldKey[] {
  const provenances = new Map(versions.map(({ version, provenance }) => [version, provenance]));
  const inCatalog = versions.flatMap(({ version, replicas }) =>
    replicas
      .filter(({ publicKeyPem }) => publicKeyPem !== '')
      .map(({ serial, publicKeyPem }) => ({
        version,
        serial,
        sha256: publicKeySha256(createPublicKey(publicKeyPem)),
      })),
  );
  return [...inCatalog, ...loggedKeys].map(({ version, serial, sha256 }) => ({
    key,
    version,
    serial,
    sha256,
    isLogged: false,
    provenance: provenances.get(version),
    isOnSoftware: softwareTests.some((one) => one.serial === serial),
  }));
}

export function versionsInFacts({ key, versions }: KeyFacts): VersionName[] {
  return versions.map(({ version }) => ({ key, version }));
}

function proofsIn<Source extends Entry>(entries: readonly Source[]): Proof<Source>[] {
  return entries.flatMap((source) => {
    const { kind, key, version, detail = {} } = source;
    const { token: serial, publicKeySha256: digest } = detail;
    if (kind !== 'key-proof' || key === undefined || version === undefined) return [];
    if (typeof serial !== 'string') return [];
    return [{ key, version, serial, sha256: typeof digest === 'string' ? digest : undefined, source }];
  });
}

function isAllowed({ decision }: Entry): boolean {
  return decision === 'allow';
}

function isCreation(entry: Entry): boolean {
  return CREATIONS.includes(entry.operation) && showsVersion(entry);
}

function isWithdrawal({ operation, decision }: Entry): boolean {
  return operation === CATALOG_RECORD && decision === 'deny';
}

function isSameReplica(one: Proof<unknown>, other: Proof<unknown>): boolean {
  return one.key === other.key && one.version === other.version && one.serial === other.serial;
}

/** A refused or failed request can name a version that never existed. */
function showsVersion({ kind, decision, reason, performed }: Entry): boolean {
  if (kind !== 'key-use' && kind !== 'method') return false;
  return decision === 'allow' && reason === undefined && performed === 'yes';
}

/** An administrative entry has its version in `detail`. */
function namedVersion({ key, version, detail = {} }: Entry): {
  key: string | undefined;
  version: number | undefined;
} {
  const { settings, version: named }: Detail = detail;
  return { key, version: settings?.version ?? named ?? version };
}
