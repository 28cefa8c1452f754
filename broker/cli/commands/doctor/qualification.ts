/** Qualifies a token with real workers: creates keys, uses them, restarts, finds and uses them again, and applies load. */

import { AdapterError, type ObjectAttributes, type TokenAdapter } from '../../../../hsm-adapters/adapter.ts';
import { type Algorithm, purposeOf, specFor } from '../../../../hsm-adapters/algorithms.ts';
import { withoutDoctorHint } from '../../../../hsm-adapters/profiles/doctor-hint.ts';
import { isShortId, testKeyIdentifiers } from '../../../../hsm-adapters/profiles/identifiers.ts';
import type { Profile } from '../../../../hsm-adapters/profiles/profile.ts';
import type { TrialKey } from '../../../../hsm-adapters/protocol/doctor-frames.ts';
import { messageOf } from '../../../base/unknown.ts';
import { kindOf } from '../../../keys/expected-attributes.ts';
import type {
  DoctorLoad,
  DoctorOptions,
  ExistingKeyName,
  QualifiedAlgorithm,
} from '../../shared/doctor-report.ts';
import {
  adoptKey,
  algorithmsOfKey,
  findAndUse,
  findNamedKey,
  ImportRefusedError,
  type KeyTrial,
  measureLoad,
} from './key-trials.ts';
import { withStopSignals } from './phases.ts';
import type { TrialWorkers } from './trial-workers.ts';

interface Plan extends Pick<DoctorOptions, 'measureMs' | 'onProgress' | 'warn'> {
  readonly workers: TrialWorkers;
  readonly profile: Profile;
  /** The algorithms to create keys for. */
  readonly create: readonly Algorithm[];
  /** These keys are only used, never changed. */
  readonly existing: readonly ExistingKeyName[];
  /** The CKA_IDs of earlier test keys whose removal is not confirmed. */
  readonly unconfirmed: readonly string[];
  /** Destroys test keys while no worker runs. Returns those that may remain. */
  remove(keys: readonly TrialKey[]): Promise<readonly TrialKey[]>;
}

export interface Qualified {
  readonly algorithms: readonly QualifiedAlgorithm[];
  readonly loads: readonly DoctorLoad[];
  /** CKA_IDs of test keys that may remain. */
  readonly left: readonly string[];
  /** The reason that the test did not finish. */
  readonly failure: string | undefined;
}

/** The two most common signing algorithms. Their relative speed varies between devices. */
const BENCHMARKED: readonly Algorithm[] = ['ES256', 'RS256'];
/** A full device may refuse a key with any code but these. */
const LASTING_REFUSAL = /MECHANISM|NOT_SUPPORTED|TEMPLATE|ATTRIBUTE_TYPE|DOMAIN_PARAMS/;

/** Never rejects. The token must just have accepted the PIN. */
export function qualify(plan: Plan): Promise<Qualified> {
  return withStopSignals(plan, (interrupted) => new Qualification(plan, interrupted).run());
}

class Qualification {
  readonly #plan: Plan;
  readonly #interrupted: AbortSignal;
  readonly #results: QualifiedAlgorithm[] = [];
  readonly #loads: DoctorLoad[] = [];
  /** A key is listed before its creation, so that a crash of the worker cannot hide it. */
  #testKeys: readonly TrialKey[] = [];

  constructor(plan: Plan, interrupted: AbortSignal) {
    this.#plan = plan;
    this.#interrupted = interrupted;
  }

  async run(): Promise<Qualified> {
    const failure = await this.#testAll().then(() => undefined, messageOf);
    await this.#cleanUp();
    return {
      algorithms: this.#results,
      loads: this.#loads,
      left: this.#testKeys.map(({ ckaId }) => ckaId),
      failure: this.#interrupted.aborted ? 'interrupted' : failure,
    };
  }

  async #testAll(): Promise<void> {
    const token = await this.#begin('starting a token worker');
    const leftovers = await presentKeys(token, this.#plan.unconfirmed);
    await this.#testExisting([...this.#plan.existing, ...leftovers]);
    // A token that cannot destroy keys gets no more. The ones that remain serve instead.
    if (leftovers.length > 0) return;
    let waiting = await this.#testNew(this.#plan.create);
    while (waiting.length > 0) {
      await this.#cleanUp();
      if (this.#testKeys.length > 0) throw new Error('the test keys cannot be removed');
      waiting = await this.#testNew(waiting);
    }
  }

  async #cleanUp(): Promise<void> {
    const { workers, remove } = this.#plan;
    await workers.stop();
    if (this.#testKeys.length === 0 || workers.isPinRejected) return;
    this.#testKeys = await remove(this.#testKeys);
  }

  /** A signal takes effect only here, because a creation that is cut short can leave half a key behind. */
  async #begin(step: string): Promise<TokenAdapter> {
    this.#interrupted.throwIfAborted();
    this.#plan.onProgress?.(step);
    return await this.#plan.workers.serving();
  }

  async #testExisting(names: readonly ExistingKeyName[]): Promise<void> {
    const trials: KeyTrial[] = [];
    for (const name of names) {
      const token = await this.#begin('finding an existing key');
      const key = `the key ${JSON.stringify(name.label ?? name.ckaId)}`;
      const attributes = await findNamedKey(token, name).catch((cause: unknown) => {
        throw new Error(`cannot test ${key}: ${messageOf(cause)}`, { cause });
      });
      const algorithms = algorithmsOfKey(attributes);
      if (algorithms.length === 0) throw new Error(`${key} may neither sign nor decrypt`);
      trials.push(...(await this.#firstUse(attributes, algorithms, 'bound')));
    }
    await this.#afterRestart(trials);
  }

  /** Tests as many keys as the token holds at once. Returns the algorithms whose key may fit once those are gone. */
  async #testNew(algorithms: readonly Algorithm[]): Promise<readonly Algorithm[]> {
    const trials: KeyTrial[] = [];
    const waiting: Algorithm[] = [];
    let holdsKey = false;
    // Algorithms share a key where they can, because an RSA key may take minutes.
    for (const group of Map.groupBy(algorithms, (one) => JSON.stringify(keyKind(one))).values()) {
      const token = await this.#begin(`creating a key for ${group[0]}`);
      let attributes: ObjectAttributes;
      try {
        attributes = await this.#generate(token, group);
      } catch (error) {
        if (holdsKey && mayLackRoom(error)) waiting.push(...group);
        else for (const algorithm of group) this.#fail(algorithm, 'create', error);
        continue;
      }
      holdsKey = true;
      trials.push(...(await this.#firstUse(attributes, group, 'created')));
    }
    await this.#afterRestart(trials);
    return waiting;
  }

  async #generate(token: TokenAdapter, group: readonly Algorithm[]): Promise<ObjectAttributes> {
    const offered = group.find((algorithm) => token.info?.algorithms.includes(algorithm));
    if (offered === undefined) throw new Error(NOT_OFFERED);
    const kind = keyKind(offered);
    const names = testKeyIdentifiers(this.#plan.profile);
    // A broker creates keys while its pool holds a session. This look-up opens one, whatever it finds.
    await Promise.allSettled([findNamedKey(token, { ckaId: names.ckaId })]);
    this.#testKeys = [...this.#testKeys, names];
    const attributes = await token.administration.generate({ ...names, ...kind });
    if (!isShortId(names.ckaId) || attributes.label === names.label) return attributes;
    // The removal would not recognise this key.
    await token.administration.destroy({ ckaId: names.ckaId, kind: kindOf(kind) });
    throw new Error('a short CKA_ID requires a token that stores labels');
  }

  /** Returns the trials that pass. */
  async #firstUse(
    attributes: ObjectAttributes,
    algorithms: readonly Algorithm[],
    provenance: 'created' | 'bound',
  ): Promise<readonly KeyTrial[]> {
    const passed: KeyTrial[] = [];
    for (const algorithm of algorithms) {
      const token = await this.#begin(`using ${algorithm}`);
      try {
        if (!token.info?.algorithms.includes(algorithm)) throw new Error(NOT_OFFERED);
        const trial = await adoptKey(token, attributes, algorithm, provenance);
        await findAndUse(token, trial);
        passed.push(trial);
      } catch (error) {
        this.#fail(algorithm, error instanceof ImportRefusedError ? 'import' : 'use', error);
      }
    }
    return passed;
  }

  async #afterRestart(trials: readonly KeyTrial[]): Promise<void> {
    if (trials.length === 0) return;
    await this.#plan.workers.stop();
    const passed: KeyTrial[] = [];
    for (const trial of trials) {
      const token = await this.#begin(`using ${trial.algorithm} after a restart`);
      await findAndUse(token, trial).then(
        () => passed.push(trial),
        (error: unknown) => this.#fail(trial.algorithm, 'restart', error),
      );
    }
    for (const trial of passed) {
      const { algorithm, version } = trial;
      const why = this.#needsLoad(algorithm) ? await this.#load(trial) : undefined;
      const needsAsIs = (version.extraUsages ?? []).length > 0;
      if (why === undefined) this.#results.push({ algorithm, works: true, ...(needsAsIs && { needsAsIs }) });
      else this.#fail(algorithm, 'load', why);
    }
  }

  /** Every usable token gets a rate, even if it has none of the benchmarked algorithms. */
  #needsLoad(algorithm: Algorithm): boolean {
    if (!this.#results.some(({ works }) => works)) return true;
    return BENCHMARKED.includes(algorithm) && !this.#loads.some((load) => load.algorithm === algorithm);
  }

  /** Returns the reason that even one session fails. A failure on more only lowers the recommended `sessions`. */
  async #load(trial: KeyTrial): Promise<string | undefined> {
    const { capacity } = await this.#begin(`measuring ${trial.algorithm}`);
    for (const sessions of powersUpTo(capacity)) {
      const token = await this.#begin(`${trial.algorithm} on ${sessions} sessions at once`);
      const binding = await findAndUse(token, trial).catch(messageOf);
      if (typeof binding === 'string') return binding;
      const load = await measureLoad(binding, trial, sessions, this.#plan.measureMs, this.#interrupted);
      this.#loads.push(load);
      if (load.wrong + load.failed === 0) continue;
      // The module may not recover, which must not count against the next algorithm.
      await this.#plan.workers.stop();
      if (sessions > 1) return undefined;
      if (load.wrong > 0) return 'results are wrong';
      return load.perSecond === 0 ? 'every operation fails' : undefined;
    }
    return undefined;
  }

  #fail(algorithm: Algorithm, failedAt: NonNullable<QualifiedAlgorithm['failedAt']>, error: unknown): void {
    const why = withoutDoctorHint(messageOf(error));
    this.#results.push({ algorithm, works: false, failedAt, why });
  }
}

const NOT_OFFERED = 'the token does not list its mechanism, or the profile excludes it';

/** A token that refused a key's name may also refuse the search that would confirm its removal. */
async function presentKeys(token: TokenAdapter, ckaIds: readonly string[]): Promise<ExistingKeyName[]> {
  const present: ExistingKeyName[] = [];
  for (const ckaId of ckaIds) {
    try {
      await findNamedKey(token, { ckaId });
    } catch (error) {
      if (error instanceof AdapterError && error.reason === 'KEY_MISSING_ON_TOKEN') continue;
    }
    present.push({ ckaId });
  }
  return present;
}

function keyKind(algorithm: Algorithm) {
  return { spec: specFor(algorithm, 2048), purpose: purposeOf(algorithm) };
}

function mayLackRoom(error: unknown): boolean {
  if (!(error instanceof AdapterError)) return false;
  if (error.isIdTaken) return true;
  return error.ckr !== undefined && !LASTING_REFUSAL.test(error.ckr);
}

function powersUpTo(most: number): readonly number[] {
  const numbers: number[] = [];
  for (let sessions = 1; sessions < most; sessions *= 2) numbers.push(sessions);
  return [...numbers, most];
}
