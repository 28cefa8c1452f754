/** Judges whether the facts show that a key was protected through its whole life, and lists what they cannot prove. */

import { keyStatement, NOT_COVERED } from './attestation-text.ts';
import type { Attestation, AttestedKey } from './attested-versions.ts';
import { creationOf, type KeyFacts } from './collect.ts';

type Verdict = 'concerns' | 'incomplete' | 'unproven' | 'protected';
type Version = KeyFacts['versions'][number];

interface Concern {
  readonly text: string;
  readonly leaf: number | undefined;
  readonly origin: string | undefined;
}

interface Assessment {
  readonly verdict: Verdict;
  /** Evidence of exposure. */
  readonly concerns: Concern[];
  /** The parts of the key's life with no evidence either way. */
  readonly unproven: string[];
  readonly limits: readonly string[];
}

/** What key attestation shows: nothing, that an HSM generated the key, or also that the HSM does not export it. */
type Shown = 'nothing' | 'generation' | 'confinement';

const SOFTWARE = 'is a software token. Anyone with its files and PIN, or its memory, can copy the key';
const LIMITS = [
  "Attributes, hardware custody and usage counts are the tokens' own reports, except for what a key attestation shows.",
  'Direct use of a token after its latest usage count, which the Reconciliation table dates, is not detected yet.',
  "Backups and clones made with the HSM vendor's tools leave no entry in the audit log.",
  NOT_COVERED,
  "A command that a freeze or the caller's role stopped is logged without its key, so no dossier lists it.",
  "Origin, attributes and current state come from the broker's catalog, and no receipt covers them.",
  'A receipt proves that an entry is in the log. It does not prove the totals, or that this dossier omits no entry.',
];
const ATTESTED_ATTRIBUTES: Readonly<Record<Shown, readonly string[]>> = {
  nothing: [],
  generation: ['CKA_LOCAL'],
  confinement: ['CKA_LOCAL', 'CKA_EXTRACTABLE', 'CKA_NEVER_EXTRACTABLE'],
};
/** The open questions about a version that Lastmile did not generate. */
const EARLIER_LIFE: Readonly<Record<Shown, string>> = {
  nothing: 'Its generation, earlier use and other copies are',
  generation: 'Its generation is attested, but its earlier use and other copies are',
  confinement: 'Its generation is attested, but its earlier use is',
};

export function tokenName({ tokens }: KeyFacts, serial: string): string {
  return tokens.find((token) => token.serial === serial)?.name ?? serial;
}

export function assess(facts: KeyFacts, attestation: Attestation): Assessment {
  const concerns = [...recordedConcerns(facts), ...contradictions(attestation)];
  const unproven = new Set([
    ...lostVersions(facts),
    ...facts.versions.flatMap((version) => versionDoubts(facts, attestation, version)),
    ...custodyDoubts(facts, attestation),
    ...bypassDoubts(facts),
    ...unknownOutcomes(facts),
  ]);
  const verdict = verdictOf(facts, concerns, unproven);
  return { verdict, concerns, unproven: [...unproven], limits: LIMITS };
}

function verdictOf({ gaps }: KeyFacts, concerns: readonly Concern[], unproven: ReadonlySet<string>): Verdict {
  if (concerns.length > 0) return 'concerns';
  if (gaps.length > 0) return 'incomplete';
  return unproven.size > 0 ? 'unproven' : 'protected';
}

function recordedConcerns(facts: KeyFacts): Concern[] {
  const { versions, events, selfTests, findings } = facts;
  const name = (serial: string): string => tokenName(facts, serial);
  // A destroyed version no longer shows that it was compromised, and pruning can remove the entry that does.
  const marked = [...versions, ...events].filter(({ state }) => state?.startsWith('compromised'));
  const compromised = new Map(marked.map((one) => [one.version, 'leaf' in one ? one : undefined]));
  const concerns: Concern[] = [];
  const doubt = (leaf: number | undefined, origin: string | undefined, text: string) =>
    concerns.push({ text, leaf, origin });
  for (const [version, at] of compromised)
    doubt(at?.leaf, at?.origin, `Version ${version} was marked compromised.`);
  for (const { text, leaf, origin, acknowledged } of findings)
    doubt(leaf, origin, `Reconciliation finding (${acknowledged ? 'acknowledged' : 'open'}): ${text}.`);
  for (const { version, serial, finding, lastLeaf, origin } of selfTests.filter(({ passed }) => !passed))
    doubt(lastLeaf, origin, `Version ${version} failed a self-test on token ${name(serial)}: ${finding}.`);
  for (const { leaf, origin, serial, finding } of facts.quarantines)
    doubt(leaf, origin, `Token ${name(serial)} was quarantined for a wrong result: ${finding}.`);
  return concerns;
}

function contradictions({ versions }: Attestation): Concern[] {
  return versions.flatMap(({ version, keys }) =>
    keys
      .filter((key) => key.contradictions.length > 0)
      .map((key) => ({
        text: `The evidence for version ${version} contradicts Lastmile's record. ${keyStatement(key)}`,
        leaf: undefined,
        origin: undefined,
      })),
  );
}

/** Returns what is shown of all of a version's public keys, or of those on one token. */
function shownOf({ versions }: Attestation, version: number, serial?: string): Shown {
  const isAsked = ({ serials }: AttestedKey): boolean => serial === undefined || serials.includes(serial);
  const keys = versions.find((one) => one.version === version)?.keys.filter(isAsked) ?? [];
  if (keys.length === 0) return 'nothing';
  if (!keys.every(({ isAttested }) => isAttested)) return 'nothing';
  return keys.every(({ isConfined }) => isConfined) ? 'confinement' : 'generation';
}

/** A restore can lose a version that a token still holds. */
function lostVersions({ versions, selfTests }: KeyFacts): string[] {
  if (versions.length === 0) return [];
  return selfTests
    .filter(({ version }) => !versions.some((one) => one.version === version))
    .map(
      ({ version }) =>
        `Version ${version} is in the log but missing from the catalog, so it is not assessed.`,
    );
}

function versionDoubts(facts: KeyFacts, attestation: Attestation, catalogued: Version): string[] {
  const { version, provenance, extraUsages, replicas } = catalogued;
  const doubts = originDoubts(provenance, shownOf(attestation, version));
  if (creationOf(facts, version) === undefined) {
    doubts.push('has no entry in this log that records its creation.');
  }
  if (extraUsages.length > 0) {
    doubts.push(`can also ${extraUsages.join(', ')} for anyone with the token's PIN.`);
  }
  for (const replica of replicas) {
    doubts.push(...replicaDoubts(facts, version, replica, shownOf(attestation, version, replica.serial)));
  }
  return doubts.map((doubt) => `Version ${version} ${doubt}`);
}

function originDoubts(provenance: string, shown: Shown): string[] {
  if (provenance === 'created') return [];
  if (provenance === 'replicated') {
    return [
      'was copied to its tokens in wrapped form, so they cannot confirm that it was never extractable. The broker is trusted to have kept no other copy.',
    ];
  }
  if (provenance === 'adopted') {
    return [`was adopted by an operator on the strength of its label. ${EARLIER_LIFE[shown]} unproven.`];
  }
  return [`existed before Lastmile managed it. ${EARLIER_LIFE[shown]} unknown.`];
}

function replicaDoubts(
  facts: KeyFacts,
  version: number,
  { serial, state, unverifiedAttributes }: Version['replicas'][number],
  shown: Shown,
): string[] {
  const token = tokenName(facts, serial);
  const doubts: string[] = [];
  const unverified = unverifiedAttributes.filter((name) => !ATTESTED_ATTRIBUTES[shown].includes(name));
  if (unverified.length > 0) {
    doubts.push(`has unverified attributes on token ${token}: ${unverified.join(', ')}.`);
  }
  if (state === 'gone' || state === 'taken-off') {
    doubts.push(`may still exist on token ${token}, which the broker no longer checks.`);
  }
  if (!facts.selfTests.some((test) => test.passed && test.version === version && test.serial === serial)) {
    doubts.push(`has no passed self-test on token ${token} in this log.`);
  }
  return doubts;
}

function custodyDoubts(facts: KeyFacts, attestation: Attestation): string[] {
  return facts.selfTests.flatMap(({ passed, custody, version, serial }) => {
    if (!passed || custody === 'hardware') return [];
    const token = `Token ${tokenName(facts, serial)}`;
    if (custody === 'software') return [`${token} ${SOFTWARE}.`];
    // A token that uses a key which no HSM exports cannot keep that key anywhere else.
    if (shownOf(attestation, version, serial) === 'confinement') return [];
    return [`${token} is not known to keep keys in hardware.`];
  });
}

function bypassDoubts(facts: KeyFacts): string[] {
  return facts.reconciliation.flatMap(({ serial, records, uncounted, countedSince }) => {
    const bypass = `Direct use of token ${tokenName(facts, serial)}, bypassing the broker, cannot be ruled out`;
    const [heldSince = ''] = facts.selfTests
      .flatMap((one) => (one.serial === serial ? one.firstAt : []))
      .sort();
    if (countedSince === undefined) return [`${bypass}: the log has no usage count from it.`];
    if (countedSince > heldSince) return [`${bypass}: its usage count starts only at ${countedSince}.`];
    if (uncounted === 0) return [];
    return [`${bypass}: ${uncounted} of ${records} reconciliation records lack a complete usage count.`];
  });
}

function unknownOutcomes({ events }: KeyFacts): string[] {
  return events
    .filter(({ outcome }) => outcome === 'unknown')
    .map(
      ({ operation, leaf, origin }) =>
        `The outcome of ${operation} at entry ${leaf}${origin ? ` of ${origin}` : ''} is unknown.`,
    );
}
