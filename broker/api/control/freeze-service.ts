/** Implements the Admin RPCs that add, lift and list freezes. */

import { once } from 'node:events';
import type { PolicySet } from '../../../policy/decision.ts';
import { claimSubject } from '../../../policy/names/claim-name.ts';
import type { EvidenceSource } from '../../../policy/names/identity-facts.ts';
import { parseSpiffeId, SpiffeIdError } from '../../../policy/names/spiffe-id.ts';
import { findCredentialKey } from '../../audit/query/credential-key.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import { commandName } from '../../base/command-hint.ts';
import { isHardware } from '../../base/hardware-kinds.ts';
import { Failure } from '../../common/errors/failure.ts';
import { SNP_HEX_DIGITS } from '../../identity/hardware/claims.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { TokenKeys } from '../../keys/token-keys.ts';
import type { FreezeRequest__Output } from '../../proto/gen/lastmile/v1/FreezeRequest.ts';
import type { UnfreezeRequest__Output } from '../../proto/gen/lastmile/v1/UnfreezeRequest.ts';
import { CUT_OFF, cutOffSubject, MAX_ADMITTED_KEYS, parseCutOff } from '../../state/cut-offs.ts';
import { FREEZE_KINDS, type FreezeKind, type Freezes, keySubject } from '../../state/freezes.ts';
import type { FreezeRow } from '../../state/tables/freeze-rows.ts';
import { truncateForAudit } from './free-text.ts';
import { administratorWarning, digestsOfIdentity, type SearchLog } from './freeze-lockout.ts';
import { type OperatorMethods, type Permission, requireReason } from './operator-methods.ts';

export interface FreezeServices {
  readonly policy: () => PolicySet;
  /** Returns the served trust domains. A freeze in any other domain would have no effect. */
  readonly trustDomains: () => readonly string[];
  /** Returns the sources of evidence in the active configuration. */
  readonly evidenceSources: () => readonly EvidenceSource[];
  readonly catalog: KeyCatalog;
  readonly keys: TokenKeys;
  readonly freezes: Freezes;
  readonly reader: Pick<LogReader, 'queries'>;
  readonly administrators: () => readonly string[];
}

const KINDS: readonly FreezeKind[] = [...FREEZE_KINDS, CUT_OFF];
/** A cut-off has the time of a freeze, which a broker with a faster clock may have made. */
const MAX_AHEAD_MS = 60_000;
const SHA256 = /^[0-9a-f]{64}$/;
const SEARCH_MS = 1000;
const CLAIM = /^([^:]+):([^=]+)=(.+)$/s;
/** The claims of hardware evidence that hold a SHA-256 or SHA-384. */
const MEASUREMENT = /^(?:ek|pcr\d+|rtmr\d|mr\w+)$/;

export function serveFreezes({ serve, change, position }: OperatorMethods, services: FreezeServices): void {
  /** Freezes before auditing, so the freeze takes effect even if it can be neither stored nor logged. */
  async function put(permission: Permission, row: FreezeRow) {
    // Administrators can lift this freeze if all of them are frozen, and the log does not otherwise name them.
    const role = row.kind === 'workload' && {
      isAdministrator: services.administrators().includes(row.subject),
    };
    const { leafIndex } = await change(
      permission,
      { what: row.kind, whom: row.subject, why: row.reason, ...role },
      async (note) => {
        await services.freezes.put(row);
        if (services.freezes.isUnsent(row)) note({ sent: 'no' });
      },
      { kind: 'freeze' },
    );
    return position(leafIndex);
  }

  /** Audits before lifting, so that access is never restored unaudited. A freeze newer than `row` survives. */
  async function lift(
    permission: Permission,
    row: FreezeRow,
    { kind, subject, reason }: UnfreezeRequest__Output,
  ) {
    const { leafIndex } = await change(
      permission,
      { what: row.kind, whom: row.subject, why: reason },
      async () => {
        if (!(await services.freezes.lift(row)))
          throw new Failure(
            'REQUEST_INVALID',
            `${kind} ${truncateForAudit(subject)} was frozen again or lifted meanwhile`,
          );
      },
      { kind: 'unfreeze' },
    );
    return position(leafIndex);
  }

  /** Returns the key if it is known. */
  async function putKey(
    permission: Permission,
    row: FreezeRow,
    given: string,
    search: SearchLog,
  ): Promise<string | undefined> {
    const { identity } = permission.caller;
    const own = digestsOfIdentity(identity).includes(row.subject) ? identity.credential.keySha256 : undefined;
    const key = given || own || (await search((log) => findCredentialKey(log, row.subject)));
    if (key !== undefined && key !== row.subject)
      await put(permission, { ...row, subject: keySubject(row.subject, key) });
    return key;
  }

  async function warningsFor(permission: Permission, row: FreezeRow, search: SearchLog): Promise<string[]> {
    // A tenant's owners must not learn who the administrators are.
    if (permission.decision.tenant) return [];
    const warning = await administratorWarning(services, row, permission.caller.identity, search);
    return warning === undefined ? [] : [warning];
  }

  serve('Admin', 'Freeze', async (request, permission, call) => {
    const { kind, subject, reason } = request;
    requireReason(reason);
    const what = freezeKind(kind);
    const by = permission.caller.identity.spiffeId.id;
    const row = {
      kind: what,
      subject: freezeSubject(services, what, subject),
      reason,
      by,
      since: new Date().toISOString(),
      ...(permission.decision.tenant && { replacesOnly: services.freezes.get(what, subject)?.by ?? by }),
    };
    checkKeyOptions(services, request);
    const search = request.skipKeySearch ? async () => undefined : briefSearch(services, call.answerBy);
    // Neither waits for the other: a slow search must not delay the fingerprint, nor a full disk spare the key.
    const frozen = request.keyOnly ? undefined : put(permission, row);
    const keyFrozen =
      what === 'credential' ? putKey(permission, row, request.credentialKey, search) : undefined;
    await Promise.allSettled([frozen, keyFrozen]);
    const log = await frozen;
    const key = await keyFrozen;
    const warnings = await warningsFor(permission, row, search);
    if (what !== 'credential') return { log, warnings };
    const credentialKeys = key === subject ? [key] : services.freezes.keysFrozenWith(subject);
    return { log, warnings, credentialKeys, enforcesKeys: true };
  });
  serve('Admin', 'Unfreeze', async (request, permission) => {
    const { kind, subject, reason } = request;
    const { freezes } = services;
    requireReason(reason);
    const what = freezeKind(kind);
    // Match the subject as it was frozen, even if it no longer exists. A token matches by either name or serial.
    const row =
      freezes.get(what, what === 'claim' ? parseClaim(subject).subject : subject) ??
      (what === 'token' ? freezes.ofToken(tokenNamed(services, subject)?.name ?? '') : undefined);
    if (row === undefined) {
      const held = what === 'credential' ? stillFrozen(freezes, subject) : undefined;
      throw new Failure('REQUEST_INVALID', held ?? `${kind} ${truncateForAudit(subject)} is not frozen`);
    }
    requireUnchanged(row, request);
    refuseRemoval(row);
    if (what !== 'credential') return { log: await lift(permission, row, request) };
    const keys = freezes.keysFrozenWith(subject);
    const keyRows = keys.flatMap((key) => freezes.get(what, keySubject(subject, key)) ?? []);
    const log = await lift(permission, row, request);
    // That lifted the keys too. A row that cannot be removed has no effect without its fingerprint.
    await Promise.allSettled(keyRows.map((keyRow) => lift(permission, keyRow, request)));
    return { log, warnings: [subject, ...keys].flatMap((key) => stillFrozen(freezes, key) ?? []) };
  });
  serve('Admin', 'ListFreezes', () => ({ freezes: describeFreezes(services), enforcesCutOffs: true }));
}

function requireUnchanged(row: FreezeRow, { kind, subject, since }: UnfreezeRequest__Output): void {
  if (since === '' || since === row.since) return;
  throw new Failure(
    'REQUEST_INVALID',
    `${kind} ${truncateForAudit(subject)} was frozen again at ${row.since}, and stays frozen`,
  );
}

/** A removal in the future came from a wrong clock, and would refuse every new certificate too. */
function refuseRemoval(row: FreezeRow): void {
  const cutOff = parseCutOff(row);
  if (!cutOff?.isRemoval || Date.parse(cutOff.time) > Date.now() + MAX_AHEAD_MS) return;
  throw new Failure(
    'REQUEST_INVALID',
    `the earlier certificates of ${cutOff.workload} ended permanently with its removal: ${commandName('workload add')} issues a new one`,
  );
}

function checkKeyOptions(
  { freezes }: FreezeServices,
  { kind, subject, credentialKey, keyOnly }: FreezeRequest__Output,
): void {
  if (kind !== 'credential' && (credentialKey !== '' || keyOnly))
    throw new Failure('REQUEST_INVALID', 'credential_key and key_only apply only to the kind credential');
  if (credentialKey !== '' && !SHA256.test(credentialKey))
    throw new Failure('REQUEST_INVALID', 'credential_key must be a SHA-256 in 64 hex digits');
  if (keyOnly && freezes.get('credential', subject) === undefined)
    throw new Failure('REQUEST_INVALID', `credential ${subject} is not frozen`);
}

/** Each search takes at most a quarter of the call's remaining time, and cannot fail the freeze. */
function briefSearch({ reader }: FreezeServices, answerBy: number): SearchLog {
  return async (query) => {
    const share = Math.max(0, Math.floor((answerBy - performance.now()) / 4));
    const signal = AbortSignal.timeout(Math.min(SEARCH_MS, share));
    try {
      return await Promise.race([
        query(reader.queries({ signal })),
        once(signal, 'abort').then(() => undefined),
      ]);
    } catch {
      return undefined;
    }
  };
}

/** Names the freezes that cover a public key, if there are any. */
function stillFrozen(freezes: Freezes, key: string): string | undefined {
  const holders = freezes.frozenWithKey(key);
  if (freezes.get('credential', key) !== undefined) holders.push(key);
  if (holders.length === 0) return undefined;
  return `the public key ${key} stays frozen until you unfreeze credential ${holders.join(' ')}`;
}

function freezeKind(kind: string): FreezeKind {
  const found = KINDS.find((candidate) => candidate === kind);
  if (found === undefined) throw new Failure('REQUEST_INVALID', `kind must be one of ${KINDS.join(', ')}`);
  return found;
}

/** Validates and normalises the subject, so that a typo cannot look like a successful freeze. */
function freezeSubject(services: FreezeServices, kind: FreezeKind, subject: string): string {
  const invalid = (text: string): Failure => new Failure('REQUEST_INVALID', text);
  if (subject === '' || Buffer.byteLength(subject) > 2048) throw invalid('subject is missing or too long');
  switch (kind) {
    case 'key':
      if (services.catalog.versions(subject).length === 0) throw invalid('there is no key of that name');
      return subject;
    case 'token': {
      const token = tokenNamed(services, subject);
      if (token === undefined) throw invalid('there is no token of that name or serial');
      return services.freezes.subjectFor(token);
    }
    case 'credential':
      if (!SHA256.test(subject)) throw invalid('a credential must be given as its SHA-256 in 64 hex digits');
      return subject;
    case 'workload':
      if (servedId(services, subject).segments.length === 0)
        throw invalid(
          'a workload must be a full SPIFFE ID; to freeze a whole trust domain, use trust-domain',
        );
      return subject;
    case 'trust-domain':
      if (servedId(services, `spiffe://${subject}`).segments.length > 0)
        throw invalid('a trust domain must be a bare name, such as example.org');
      return subject;
    case 'approver':
      if (!services.policy().approvers.has(subject))
        throw invalid('the active policy has no approver with that id');
      return subject;
    case 'issuer': {
      const known = [...namedSources(services).map(({ issuer }) => issuer), ...services.trustDomains()];
      if (!known.includes(subject))
        throw invalid(
          `an issuer must be a name in attestation.statements, attestation.issuers or attestation.hardware, or a trust domain for its JWT-SVIDs: ${known.join(', ')}`,
        );
      return subject;
    }
    case 'subject':
      if (servedId(services, subject).segments.length === 0)
        throw invalid("a subject must be the full SPIFFE ID that the subject's token maps to");
      return subject;
    case 'rule':
      if (!services.policy().allowRules.has(subject))
        throw invalid('the active policy has no allow rule with that id');
      return subject;
    case 'claim':
      return recordedClaim(services, subject);
    case CUT_OFF:
      return validCutOff(services, subject);
    default:
      return kind satisfies never;
  }
}

function validCutOff(services: FreezeServices, subject: string): string {
  const invalid = (text: string): Failure => new Failure('REQUEST_INVALID', text);
  const cutOff = parseCutOff({ kind: CUT_OFF, subject });
  if (cutOff === undefined || cutOffSubject(cutOff) !== subject) {
    throw invalid('a cut-off must be given as SPIFFE-ID@TIME, then +DIGEST for each admitted key in order');
  }
  freezeSubject(services, 'workload', cutOff.workload);
  if (cutOff.admitted.length > MAX_ADMITTED_KEYS) {
    throw invalid(`a cut-off admits at most ${MAX_ADMITTED_KEYS} keys`);
  }
  if (Date.parse(cutOff.time) > Date.now() + MAX_AHEAD_MS) {
    throw invalid(
      `the cut-off ${cutOff.time} is in the future: check the clock, and freeze the workload again`,
    );
  }
  if (cutOff.isRemoval && Date.parse(cutOff.time) < Date.now() - MAX_AHEAD_MS) {
    throw invalid(
      `the removal at ${cutOff.time} is in the past, and would miss later certificates: check the clock`,
    );
  }
  return subject;
}

function namedSources(services: FreezeServices): EvidenceSource[] {
  return services
    .evidenceSources()
    .filter(({ kind }) => kind === 'oidc' || kind === 'statement' || isHardware(kind));
}

function parseClaim(text: string): { issuer: string; name: string; subject: string } {
  const [, issuer, name = '', value = ''] = CLAIM.exec(text) ?? [];
  if (issuer === undefined)
    throw new Failure(
      'REQUEST_INVALID',
      'a claim must be given as ISSUER:NAME=VALUE, such as github:run_id=4711',
    );
  return { issuer, name, subject: claimSubject(issuer, name, value) };
}

/** Rejects a claim that no credential can carry. */
function recordedClaim(services: FreezeServices, text: string): string {
  const { issuer, name, subject } = parseClaim(text);
  const sources = namedSources(services);
  const source = sources.find((one) => one.issuer === issuer);
  if (source === undefined)
    throw new Failure(
      'REQUEST_INVALID',
      `the issuer of a claim must be a name in attestation.statements, attestation.issuers or attestation.hardware: ${sources.map((one) => one.issuer).join(', ') || 'there is none'}`,
    );
  const names = [...new Set(['sub', ...source.claims])];
  if (!names.includes(name))
    throw new Failure(
      'REQUEST_INVALID',
      `${issuer} does not record that claim: use one of ${names.join(', ')}`,
    );
  const digits = SNP_HEX_DIGITS.get(name) ?? (source.kind === 'tpm' || source.kind === 'sgx' ? 64 : 96);
  if (
    isHardware(source.kind) &&
    (MEASUREMENT.test(name) || SNP_HEX_DIGITS.has(name)) &&
    !new RegExp(`^[^=]+=[0-9a-f]{${digits}}$`).test(subject)
  )
    throw new Failure('REQUEST_INVALID', `${name} of ${issuer} must be given in ${digits} hex digits`);
  return subject;
}

function servedId(services: FreezeServices, text: string): ReturnType<typeof parseSpiffeId> {
  let id: ReturnType<typeof parseSpiffeId>;
  try {
    id = parseSpiffeId(text);
  } catch (cause) {
    if (!(cause instanceof SpiffeIdError)) throw cause;
    throw new Failure('REQUEST_INVALID', `not a valid SPIFFE ID: ${cause.message}`, {
      cause,
    });
  }
  if (!services.trustDomains().includes(id.trustDomain)) {
    throw new Failure(
      'REQUEST_INVALID',
      `that trust domain is not served: this broker serves ${services.trustDomains().join(', ')}`,
    );
  }
  return id;
}

function tokenNamed(services: FreezeServices, nameOrSerial: string) {
  const { tokens } = services.keys;
  return (
    tokens.find((token) => token.name === nameOrSerial) ??
    tokens.find((token) => token.info?.serial === nameOrSerial)
  );
}

export function describeFreezes({ freezes }: Pick<FreezeServices, 'freezes'>) {
  return freezes.list().map(({ replacesOnly: _replacesOnly, ...sent }) => sent);
}
