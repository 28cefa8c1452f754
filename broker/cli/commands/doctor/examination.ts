/** Examines one token: searches for the overrides that it needs, then qualifies it with them on real workers. */

import { isPlaceholderSerial, type PinReference } from '../../../../hsm-adapters/adapter.ts';
import {
  ALGORITHMS,
  type Algorithm,
  OPTIONAL_ALGORITHMS,
  specFor,
} from '../../../../hsm-adapters/algorithms.ts';
import type { Profile, ProfileOverrides } from '../../../../hsm-adapters/profiles/profile.ts';
import { findProfile } from '../../../../hsm-adapters/profiles/profiles.ts';
import type {
  DoctorFinding,
  Inventory,
  InventoryToken,
} from '../../../../hsm-adapters/protocol/doctor-frames.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type {
  DoctorExamination,
  DoctorOptions,
  DoctorVerdict,
  QualifiedAlgorithm,
} from '../../shared/doctor-report.ts';
import { checkAdvice } from './acceptance.ts';
import { examineAndCleanUp, removeTestKeys } from './phases.ts';
import { type Qualified, qualify } from './qualification.ts';
import { recommendedConfig, recommendedSessions } from './recommendations.ts';
import type { DoctorTarget } from './target.ts';
import { TrialWorkers } from './trial-workers.ts';

interface Subject {
  readonly target: DoctorTarget;
  readonly profile: Profile;
  readonly inventory: Inventory;
  readonly token: InventoryToken;
  readonly pin: PinReference;
}

type Search = Awaited<ReturnType<typeof examineAndCleanUp>>;

export async function examineToken(
  subject: Subject,
  options: DoctorOptions,
): Promise<{ examined: DoctorExamination; verdict: DoctorVerdict; overrides: object | undefined }> {
  const { target, profile, token } = subject;
  const isReadOnly = createsNoKeys(target, options);
  const search = await examineAndCleanUp(target, options, {
    ...accessTo(subject),
    part: 'examination',
    require: target.require,
    sessions: options.sessions,
    isReadOnly,
  });
  const { findings } = search;
  const overrides = findings.findLast((finding) => finding.kind === 'fix')?.overrides ?? target.overrides;
  const login = findings.findLast((finding) => finding.kind === 'login');
  const sessions = findings.find((finding) => finding.kind === 'sessions');
  const corrected = { ...subject, target: { ...target, overrides } };
  const isSearched = search.end === 'done' && login?.outcome === 'accepted';
  const qualified = isSearched ? await qualifyAfter(search, corrected, options, isReadOnly) : undefined;
  const results = qualified?.algorithms ?? [];
  const created = isReadOnly ? [] : results;
  const isComplete = qualified !== undefined && qualified.failure === undefined;
  const failure = isComplete ? configuredProblem(options, target.overrides, overrides) : qualified?.failure;
  const examined: DoctorExamination = {
    token: token.label,
    login: login?.outcome ?? 'not-tried',
    loginDetail: login?.why,
    sessions: sessions && { opened: sessions.opened, refusedWith: sessions.refusedWith },
    algorithms: ALGORITHMS.flatMap((algorithm) => {
      const row = algorithmRow(algorithm, findings, created);
      return row === undefined
        ? []
        : [{ algorithm, ...row, unexpected: isUnexpected(profile, algorithm, row.works) }];
    }),
    wrapping: findings
      .filter((finding) => finding.kind === 'wrapping')
      .map(({ type, why }) => ({ type, works: why === undefined, why })),
    logKey: isComplete ? logKeyOf(profile, created) : undefined,
    quirks: quirksOf(findings),
    loads: qualified?.loads ?? [],
    left: [...search.left, ...(qualified?.left ?? [])],
    end: failure === undefined ? search.end : 'failed',
    endDetail: failure ?? search.detail,
  };
  const algorithms = [...results, ...failedUses(findings)];
  const verdict: DoctorVerdict = {
    ...judge(examined, algorithms),
    keys: isReadOnly ? 'existing' : 'created',
    algorithms,
    sessions: recommendedSessions(token, examined),
  };
  return { examined, verdict, overrides };
}

function createsNoKeys({ role }: DoctorTarget, { keys = [] }: DoctorOptions): boolean {
  return role !== undefined || keys.length > 0;
}

function accessTo({ target, profile, token, pin }: Subject) {
  if (findProfile(profile.name, target.overrides, target.role) === undefined) {
    throw new CliError(
      EXIT.usage,
      `profile \`${profile.name}\` has no Crypto User: omit --login, or use --profile luna`,
    );
  }
  if (pin.kind !== 'file' && pin.kind !== 'none') {
    throw new CliError(EXIT.usage, 'doctor can read a PIN only from a file: use --pin-file without --config');
  }
  const { module, overrides, role, serial = '' } = target;
  const choice = isPlaceholderSerial(serial) ? { label: token.label } : { serial };
  return {
    module,
    profile: profile.name,
    overrides,
    ...choice,
    role,
    pin: pin.kind === 'file' ? { file: pin.path } : undefined,
  };
}

/** Qualifies the token with the very configuration that doctor prints, on as many sessions as it grants. */
async function qualifyAfter(
  { findings, left, mayLogInAgain }: Search,
  subject: Subject,
  options: DoctorOptions,
  isReadOnly: boolean,
): Promise<Qualified> {
  const { target, profile, token, inventory } = subject;
  const skipped = (failure: string) => ({ algorithms: [], loads: [], left: [], failure });
  if (!mayLogInAgain) return skipped('the removal of the test keys did not finish');
  const advised = checkAdvice(recommendedConfig(target, profile, token, inventory, undefined).yaml).token;
  if (advised === undefined) return skipped('the broker refuses the settings that the module needs');
  const opened = findings.find((finding) => finding.kind === 'sessions')?.opened ?? 0;
  const { require, hangLimitMs = advised.hangLimitMs } = target;
  const failed = failedUses(findings).map(({ algorithm }) => algorithm);
  return await qualify({
    workers: new TrialWorkers(
      { ...advised, require, hangLimitMs, sessions: Math.max(1, opened) },
      target.user,
    ),
    profile: findProfile(profile.name, target.overrides) ?? profile,
    create: isReadOnly ? [] : ALGORITHMS.filter((algorithm) => !failed.includes(algorithm)),
    existing: options.keys ?? [],
    unconfirmed: left,
    remove: (keys) => removeTestKeys(target, options, { ...accessTo(subject), part: 'removal', keys }),
    measureMs: options.measureMs,
    onProgress: options.onProgress,
    warn: options.warn,
  });
}

/**
 * The algorithms that had a key in the search and kept failing. The search uses a key on another session than the one
 * that found it, as a busy broker does. An idle worker reuses one session, and could pass by luck.
 */
function failedUses(findings: readonly DoctorFinding[]): readonly QualifiedAlgorithm[] {
  const last = new Map(findings.filter((one) => one.kind === 'algorithm').map((one) => [one.algorithm, one]));
  return [...last.values()]
    .filter(({ works, hasStoredKey, why }) => hasStoredKey && !works && !/CKR_\w+_MEMORY/.test(why ?? ''))
    .map(({ algorithm, why }) => ({ algorithm, works: false, failedAt: 'use', why }));
}

function configuredProblem(
  { config }: DoctorOptions,
  configured: ProfileOverrides | undefined,
  needed: ProfileOverrides | undefined,
): string | undefined {
  if (config === undefined || configured?.readOnlySessions === needed?.readOnlySessions) return undefined;
  return 'a token worker cannot log in until the token’s `overrides` have `read_only_sessions: false`';
}

/** The workers' result decides. The search supplies the module's own error, and the one that the overrides cure. */
function algorithmRow(
  algorithm: Algorithm,
  findings: readonly DoctorFinding[],
  results: readonly QualifiedAlgorithm[],
): Omit<DoctorExamination['algorithms'][number], 'algorithm' | 'unexpected'> | undefined {
  const runs = findings
    .filter((one) => one.kind === 'algorithm')
    .filter((one) => one.algorithm === algorithm);
  const result = results.find((one) => one.algorithm === algorithm);
  const last = runs.at(-1);
  if (last === undefined) return result && { works: result.works, why: result.why };
  const searched = { works: last.works, why: last.why, notCreated: last.notCreated };
  if (result === undefined) return searched;
  if (result.failedAt === 'create' && !last.hasStoredKey) return searched;
  if (result.failedAt === 'restart') return { works: false, why: `after a restart: ${result.why}` };
  if (!result.works) return { works: false, why: result.why };
  const isCured = last.works && findings.slice(0, findings.indexOf(last)).some(({ kind }) => kind === 'fix');
  const why = isCured ? runs[0]?.why : undefined;
  return why === undefined ? { works: true, why } : { works: false, why, worksWithOverrides: true };
}

function quirksOf(findings: readonly DoctorFinding[]): DoctorExamination['quirks'] {
  return findings.flatMap((finding): DoctorExamination['quirks'] => {
    if (finding.kind === 'fix') return finding.reasons.map((says) => ({ says, isFixed: true }));
    return finding.kind === 'unfixable' ? [{ says: finding.says, isFixed: false }] : [];
  });
}

function logKeyOf(profile: Profile, created: readonly QualifiedAlgorithm[]): DoctorExamination['logKey'] {
  // Ed25519 sends the whole key status list to the token, and the list grows.
  const preferred =
    profile.maxMessageBytes === undefined ? (['Ed25519', 'ES256'] as const) : (['ES256', 'Ed25519'] as const);
  return (
    preferred.find((name) => created.some(({ algorithm, works }) => works && algorithm === name)) ?? 'none'
  );
}

/** True if the result contradicts the HSM profile. The profile for unknown modules predicts no results. */
function isUnexpected(profile: Profile, algorithm: Algorithm, works: boolean): boolean {
  if (OPTIONAL_ALGORITHMS.includes(algorithm)) return false;
  // The tests need a generated key, which says nothing about imported ones.
  if (!works && !profile.makes.includes(specFor(algorithm, 2048).type)) return false;
  return profile.tested !== 'unknown module' && works === profile.lacks.includes(algorithm);
}

function judge(
  { end, login, loads }: DoctorExamination,
  algorithms: readonly QualifiedAlgorithm[],
): Pick<DoctorVerdict, 'result' | 'why'> {
  if (end !== 'done') return { result: 'undecided', why: `the examination ${end}` };
  if (login !== 'accepted') return { result: 'undecided', why: 'the login failed' };
  // The broker quarantines the whole token for one wrong result.
  if (loads.some(({ sessions, wrong }) => sessions === 1 && wrong > 0)) {
    return { result: 'unusable', why: 'it returns wrong results' };
  }
  if (algorithms.some(({ works }) => works)) return { result: 'usable' };
  if (algorithms.every(({ failedAt }) => failedAt === 'create')) {
    return { result: 'undecided', why: 'no test key could be created' };
  }
  if (algorithms.every(({ failedAt }) => failedAt === 'import')) {
    return { result: 'undecided', why: 'no key can be imported unchanged' };
  }
  return { result: 'unusable', why: 'no algorithm works' };
}
