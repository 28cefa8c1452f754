/**
 * The policy in force, and how another one replaces it.
 *
 * In one file because the order of the steps is the security property, and is read in one piece: read, agreed to, kept,
 * remembered, recorded, and only then in force.
 */

import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import { governedChange } from '../../../policy/decide/governance.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import { describeCheck, type PolicyCheck } from '../../../policy/load/check.ts';
import type { KnownNames } from '../../../policy/load/idle-rules.ts';
import { type LoadedPolicy, loadPolicy, MAX_POLICY_BYTES } from '../../../policy/load/load.ts';
import { formatSourceIssue, PolicyError, type SourceIssue } from '../../../policy/source/source-issue.ts';
import type { ApprovalUse, AskedApprovals, Petition } from '../../approvals/request/petition.ts';
import { AuditError } from '../../audit/entry/entry.ts';
import { commandName } from '../../common/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import { WatchedFiles } from '../../common/fs/watched-files.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { SeveralKeys } from '../../keys/public-keys.ts';
import type { KnownPolicy, PolicyStore } from '../../state/tables/policy-rows.ts';
import {
  type ActivationNote,
  activationEntry,
  activationsIn,
  governedPolicy,
  type PolicyActivation,
  type PolicyLog,
  policyInForce,
} from './activations.ts';
import {
  type PolicyHistoryStore,
  policyHash,
  readPolicyFile,
  requireWritable,
  writePolicyFile,
} from './history.ts';
import { profileFindings } from './profile-check.ts';
import { policyPetition } from './proposal.ts';
import { compileInSlices, compileWhileServing, type PolicyReading, readPolicy } from './reader.ts';

interface PolicyHolderOptions {
  readonly file: string;
  readonly history: PolicyHistoryStore;
  readonly administrators: readonly string[];
  readonly trustDomain: string;
  readonly audit: PolicyLog;
  /** What is in force, remembered beside the log. */
  readonly store: PolicyStore;
  /** Keys that there are and workloads that were seen: rules about none of them are warned of. */
  readonly names?: (() => Pick<KnownNames, 'trustDomains' | 'knownKeys' | 'knownWorkloads'>) | undefined;
  /** A policy that asks for other evidence does not come into force. One that is in force stays, and those rules do not hold. */
  readonly evidenceSources?: KnownNames['evidenceSources'];
  /** Keys that are another on each of their tokens. */
  readonly severalKeys?: (() => readonly SeveralKeys[]) | undefined;
  /** Asked when governance wants people to agree. Undefined: nobody can be asked, and nothing governed changes. */
  readonly approvals?: (() => AskedApprovals | undefined) | undefined;
  /** Of the new broker of an upgrade. Saves the time of compiling, if it turns out to be the one in force. */
  readonly compiled?: CompiledPolicy | undefined;
  /** Of a broker whose cluster has a policy. */
  readonly shared?: SharedStart | undefined;
  readonly log: Log;
}

/** What a broker starts with in place of its file, and what its log says of that where it is another than before. */
export interface SharedStart {
  readonly bytes: Uint8Array;
  readonly note: ActivationNote;
}

export interface CompiledPolicy {
  readonly loaded: LoadedPolicy;
  readonly policy: PolicySet;
}

/** @throws PolicyError */
export function compileInForce(
  bytes: Uint8Array,
  names: Pick<PolicyHolderOptions, 'file' | 'administrators' | 'trustDomain'>,
): CompiledPolicy {
  const loaded = loadPolicy(bytes, { ...names, isInForce: true });
  return { loaded, policy: compileLoadedPolicy(loaded, policyHash(bytes)) };
}

/** Another policy, as it was proposed. */
export interface PolicyProposal {
  readonly policyHash: string;
  /** Id of the approval that it needs, or has. */
  readonly approval: string;
  /** People have agreed: it can be activated by who proposed it. */
  readonly isApproved: boolean;
  readonly differences: readonly string[];
  /** In a cluster: why it goes in stages, in words; undefined: nobody gains by it. */
  readonly possibleGain?: string | undefined;
}

const RETRY_MS = 1000;

/**
 * The policy in force. A file is read whole before it replaces another; one with a mistake is refused, the old policy
 * stays, and the refusal is in the log and in `status` until a good file comes.
 *
 * A policy is in force only when it is kept in the history and the entry that tells of it is durable: what the rules
 * were can be shown for every decision. One change at a time.
 *
 * Under `governance` the policy in force is the one that was activated last, whatever the file says, over restarts too:
 * another one is proposed, agreed to, and activated by its hash. In a cluster likewise: `cluster/` decides, and has it adopted.
 */
export class PolicyHolder {
  #options: PolicyHolderOptions;
  #policy: PolicySet;
  /** What the log says was activated last: another one where the file could not be written after it. */
  #recorded: KnownPolicy | undefined;
  #seenHash: string;
  /** Hash of the policy that the cluster has activated for all; undefined: this broker is alone. */
  #ofCluster: string | undefined;
  /** What the file may hold and be written over, when the cluster goes on from it. */
  #superseded: string | undefined;
  #refusal = '';
  /** Why the file is not what was activated last; empty when it is. */
  #unwritten = '';
  #loadedAt = new Date().toISOString();
  #watched: WatchedFiles | undefined;
  #reloadTimer: NodeJS.Timeout | undefined;
  #tail: Promise<unknown> = Promise.resolve();
  /** What would be refused of the policy in force, were it new. */
  #tolerated: readonly SourceIssue[] = [];
  /** Answered again while nothing has changed that it depends on. */
  #ruleWarnings: { readonly question: string; readonly rules: readonly string[] } = {
    question: '',
    rules: [],
  };
  #isClosed = false;
  readonly #followers: (() => void)[] = [];

  private constructor(options: PolicyHolderOptions, policy: PolicySet) {
    this.#options = options;
    this.#policy = policy;
    this.#seenHash = policy.hash;
  }

  /**
   * @throws PolicyError: without a policy the broker does not start
   * @throws AuditError when it is another one than before and that cannot be recorded
   * @throws StateError when log and state disagree about the policy in force, or a governed one is not kept
   */
  static async open(options: PolicyHolderOptions): Promise<PolicyHolder> {
    const { administrators, trustDomain, file, history, compiled, shared } = options;
    const names = { file, administrators, trustDomain };
    const last = await policyInForce(options.audit, await options.store.known());
    await options.store.settle(last);
    const governed = shared === undefined ? await governedPolicy(last, history) : undefined;
    // An upgrade leaves the file to `startWatching`: a mistake that was saved meanwhile must not end the service.
    const handedOver = compiled && last && (await history.read(last.hash));
    // Nobody waits yet: no thread is needed.
    const bytes = shared?.bytes ?? governed ?? handedOver ?? (await readPolicyFile(file));
    const { loaded, policy } =
      compiled?.policy.hash === policyHash(bytes) ? compiled : compileInForce(bytes, names);
    await history.keep(bytes);
    const holder = new PolicyHolder(options, policy);
    holder.#recorded = last;
    holder.#superseded = last?.hash;
    holder.#tolerated = loaded.tolerated;
    if (governed !== undefined) await holder.#lookAtFile();
    if (last?.hash !== policy.hash) {
      const before = last?.hash ?? '';
      if (shared !== undefined) {
        await holder.#record({ ...shared.note, before, policy });
        return holder;
      }
      // What was in force before may stay; what is new is taken up now, and may be late for that.
      const { issues } = loadPolicy(bytes, {
        ...names,
        evidenceSources: options.evidenceSources,
        now: Date.now(),
      });
      const profiles = await profileFindings(bytes, file, loaded, undefined);
      const all = [...issues, ...profiles.issues];
      if (all.length > 0) throw new PolicyError(all);
      const differences = before === '' ? [] : (await holder.#read(bytes, before)).differences;
      await holder.#record({ before, policy, differences, by: '' });
    }
    return holder;
  }

  /** Called whenever another policy is in force. */
  follow(follower: () => void): void {
    this.#followers.push(follower);
  }

  /** A policy file that was refused is read again: it may have been saved a moment before the issuer that it names. */
  setEvidenceSources(evidenceSources: KnownNames['evidenceSources']): void {
    this.#options = { ...this.#options, evidenceSources };
    void this.#inTurn(async () => {
      if (this.#refusal === '') return;
      this.#seenHash = this.#policy.hash;
      this.#reloadSoon(0);
    });
  }

  get current(): PolicySet {
    return this.#policy;
  }

  get loadedAt(): string {
    return this.#loadedAt;
  }

  /** What an older version took and this one would refuse, where it stands: it stays in force as it is. */
  get tolerated(): readonly SourceIssue[] {
    return this.#tolerated;
  }

  /** Why the newest file is not in force; empty when it is. */
  get refusal(): string {
    return this.#refusal;
  }

  /** Resolves once a change of the file is noticed, however it comes about. */
  startWatching(): Promise<void> {
    const { file, log } = this.#options;
    this.#watched = new WatchedFiles({
      paths: [file],
      maxBytes: MAX_POLICY_BYTES,
      // A file that is away, or too large, is told of once.
      changed: async ([found]) => {
        if (found?.bytes === undefined) await this.#reloadQuietly();
      },
      // By what was taken up last, not by the last look: a policy that was activated meanwhile was written here too.
      looked: ([found]) => {
        if (found?.bytes !== undefined && `sha256:${found.sha256}` !== this.#seenHash)
          void this.#reloadQuietly();
      },
      onTrouble: (message, error) => log('warn', message, { error: String(error) }),
    });
    return this.#watched.start();
  }

  /**
   * Reads the file now.
   *
   * @throws Failure REQUEST_INVALID with every mistake, its line and column
   * @throws AuditError when the change cannot be recorded: the old policy stays in force, and it is tried again
   */
  reload(): Promise<PolicySet> {
    return this.#inTurn(async () => {
      let hash = '';
      try {
        const bytes = await readPolicyFile(this.#options.file);
        hash = policyHash(bytes);
        const policy = await this.#takeUpFile(bytes, hash);
        this.#refusal = '';
        this.#seenHash = hash;
        return policy;
      } catch (cause) {
        if (cause instanceof AuditError) {
          this.#reloadSoon(RETRY_MS);
          throw cause;
        }
        const why = cause instanceof Error ? cause.message : String(cause);
        if (this.#refusal === '' || this.#seenHash !== hash) {
          this.#options.log('error', 'changed policy refused: the old one stays in force', { why });
          this.#recordRefusal({ offered: hash, why: why.slice(0, 512) });
        }
        this.#refusal = why;
        this.#seenHash = hash;
        throw new Failure('REQUEST_INVALID', `policy refused, the old one stays in force: ${why}`, { cause });
      }
    });
  }

  async #takeUpFile(bytes: Uint8Array, hash: string): Promise<PolicySet> {
    if (this.#ofCluster !== undefined) {
      if (hash !== this.#ofCluster && hash !== this.#policy.hash) throw new Error(SHARED);
      return this.#policy;
    }
    if (governedChange(this.#policy, { hash }) !== undefined) throw new Error(GOVERNED);
    return this.#replaceBy(bytes, hash, '', async () => undefined);
  }

  /** The policy file as it is now. */
  readFile(): Promise<Uint8Array> {
    return readPolicyFile(this.#options.file).catch(asRequest);
  }

  /** Reads a policy as one that is new here, and changes nothing. */
  examine(bytes: Uint8Array, before?: Uint8Array): Promise<PolicyReading> {
    return this.#readAgainst(bytes, before, true);
  }

  /**
   * Puts into force what the cluster has activated, or staged here.
   *
   * @throws PolicyError, AuditError: then nothing has changed
   */
  adopt(bytes: Uint8Array, note: ActivationNote): Promise<void> {
    return this.#inTurn(async () => {
      const { file, administrators, trustDomain, history, log } = this.#options;
      const { loaded, policy } = await compileWhileServing(bytes, { file, administrators, trustDomain });
      await history.keep(bytes);
      await this.#record({ ...note, before: this.#policy.hash, policy });
      this.#enforce(policy, loaded.tolerated);
      log('info', 'policy activated', { hash: policy.hash, rules: policy.ruleCount });
    });
  }

  /**
   * This is the policy of the cluster, and from now on the file changes nothing. A file that holds the policy before is brought up
   * to date; what somebody has edited stays, and is told of.
   */
  async goWithCluster(hash: string): Promise<void> {
    const { file, history, log } = this.#options;
    const superseded = this.#ofCluster ?? this.#superseded;
    // What the file holds may have been staged here until now.
    if (hash === this.#ofCluster && this.#seenHash === hash) return;
    this.#ofCluster = hash;
    await this.#inTurn(async () => {
      try {
        const bytes = superseded === hash ? undefined : await history.read(hash);
        if (bytes !== undefined && policyHash(await readPolicyFile(file)) === superseded)
          await this.#writeFile(bytes);
      } catch (error) {
        log('warn', 'policy activated, but the policy file is another', { error: String(error) });
      }
    });
    await this.#lookAtFile();
  }

  /** The bytes of a version that was in force; of the one in force for an empty hash. Undefined: not kept. */
  read(hash: string): Promise<Uint8Array | undefined> {
    return this.#options.history.read(hash === '' ? this.#policy.hash : hash);
  }

  /** What is wrong in a policy that nobody takes up, and probably not meant, by the names that are known here. */
  async check(bytes: Uint8Array, file: string): Promise<PolicyCheck> {
    const { administrators, trustDomain, evidenceSources, names } = this.#options;
    const options = { file, administrators, trustDomain, evidenceSources, now: Date.now(), ...names?.() };
    const several = this.#options.severalKeys?.();
    const { loaded } = await readPolicy({ bytes, options, before: undefined, several });
    return describeCheck(loaded, options);
  }

  /**
   * Warnings about the active policy for `status`: lifecycle methods that are left unguarded, and rules that match no
   * existing key. To a workload, a missing key looks the same as a forbidden one.
   */
  async ruleWarnings(): Promise<readonly string[]> {
    const knownKeys = this.#options.names?.().knownKeys;
    if (knownKeys === undefined) return [];
    const { hash } = this.#policy;
    const question = `${hash} ${knownKeys.join(' ')}`;
    if (this.#ruleWarnings.question !== question) {
      const bytes = await this.#options.history.read(hash);
      const { file, administrators, trustDomain } = this.#options;
      const options = { file, administrators, trustDomain, knownKeys };
      const warnings =
        bytes === undefined ? [] : (await readPolicy({ bytes, options, before: undefined })).loaded.warnings;
      const rules = warnings
        .filter(({ path }) => /\.keys$|^lifecycle.*\.methods$/.test(path))
        .map(({ message }) => message);
      this.#ruleWarnings = { question, rules };
    }
    return this.#ruleWarnings.rules;
  }

  /** Newest first; `limit` is 1 to 1000. */
  activations(limit: number): Promise<readonly PolicyActivation[]> {
    return activationsIn(this.#options.audit, this.#options.history, limit);
  }

  /**
   * Proposes another policy, where `governance` wants people to agree: reads it whole, keeps it, and asks them.
   *
   * @param content undefined: of the policy file as it is now
   * @param by SPIFFE ID of who proposes it, and does not approve it
   * @param why for who is to agree
   * @throws Failure REQUEST_INVALID with every mistake in it, or when nobody has to agree
   */
  propose(content: Uint8Array | undefined, by: string, why = ''): Promise<PolicyProposal> {
    return this.#inTurn(async () => {
      const bytes = content ?? (await this.readFile());
      const hash = policyHash(bytes);
      if (hash === this.#policy.hash) throw new Failure('REQUEST_INVALID', 'this policy is in force');
      if (this.#policy.governance === undefined) {
        throw new Failure(
          'REQUEST_INVALID',
          'the policy in force has no `governance`: change the policy file',
        );
      }
      const reading = await this.#read(bytes, this.#policy.hash);
      const policy = await compileInSlices(reading.loaded, hash).catch(asRequest);
      const governed = this.#governed(policy, reading, by);
      // Where people have agreed already, it stays theirs to be used.
      const { id, isApproved } =
        governed === undefined
          ? { id: '', isApproved: true }
          : await governed.approvals.ask({ ...governed.petition, why });
      // After it: who asks for too much is refused there, and takes nobody's place among what is kept.
      await this.#options.history.keepProposed(bytes);
      return { policyHash: hash, differences: reading.differences, approval: id, isApproved };
    });
  }

  /**
   * Puts a version of the history, or one that was proposed, into force and writes it to the policy file.
   *
   * @param by SPIFFE ID of who asks for it; under `governance`, who proposed it
   * @throws Failure REQUEST_INVALID when it is not kept, or is no policy for this broker any more; APPROVAL_REQUIRED
   *   with `approval` while `governance` wants more people to agree
   */
  activate(hash: string, by: string): Promise<PolicySet> {
    return this.#inTurn(async () => {
      const bytes = await this.#options.history.read(hash);
      if (bytes === undefined)
        throw new Failure('REQUEST_INVALID', 'no policy of this hash was ever in force or proposed here');
      try {
        const policy = await this.#replaceBy(bytes, hash, by, () => this.#writeFile(bytes));
        this.#refusal = this.#unwritten;
        // Else the file is what it was, and says nothing new.
        if (this.#unwritten === '') this.#seenHash = hash;
        return policy;
      } catch (cause) {
        if (!(cause instanceof PolicyError)) throw cause;
        throw new Failure('REQUEST_INVALID', `this version cannot be in force any more: ${cause.message}`, {
          cause,
        });
      }
    });
  }

  /**
   * Puts into force what `edit` makes of the policy in force, and writes it to the policy file. In one turn: of two who change
   * different parts, neither undoes the other.
   *
   * @throws PolicyError; Failure CONFLICT while the file has a change that would be written over; APPROVAL_REQUIRED
   */
  amend(edit: (inForce: Uint8Array) => Uint8Array, by: string): Promise<PolicySet> {
    return this.#inTurn(async () => {
      const before = await readPolicyFile(this.#options.file);
      if (policyHash(before) !== this.#policy.hash) throw new Failure('CONFLICT', UNDER_WAY);
      await requireWritable(this.#options.file);
      const bytes = edit(before);
      const policy = await this.#replaceBy(bytes, policyHash(bytes), by, () => this.#writeFile(bytes));
      this.#refusal = this.#unwritten;
      if (this.#unwritten === '') this.#seenHash = policy.hash;
      return policy;
    });
  }

  /**
   * The policy in force with other `administrators` of lastmile.yaml, and what speaks against them. Under `governance` none is added
   * while the broker serves: that would be a role that nobody has agreed to. Taking one away waits for nobody.
   */
  async tryAdministrators(
    administrators: readonly string[],
  ): Promise<{ readonly objections: readonly string[]; readonly loaded?: LoadedPolicy }> {
    const { file, trustDomain, history } = this.#options;
    const added = administrators.filter((id) => !this.#options.administrators.includes(id));
    if (added.length > 0 && this.#policy.governance !== undefined)
      return {
        objections: [
          `administrators: the policy has \`governance\`, so that ${added.join(', ')} cannot be added while the broker serves: give them a role by ${commandName('policy propose')}`,
        ],
      };
    const bytes = await history.read(this.#policy.hash);
    if (bytes === undefined) return { objections: [`administrators: ${NOT_COMPARED}`] };
    const options = { file, administrators, trustDomain, isInForce: true };
    const { loaded } = await readPolicy({ bytes, options, before: undefined });
    return {
      loaded,
      objections: loaded.issues.map((issue) => `administrators: ${formatSourceIssue(issue)}`),
    };
  }

  /** No other policy comes into force until `commit` or `undo` is called. @throws Error with the objections */
  prepareAdministrators(administrators: readonly string[]): Promise<{ commit(): void; undo(): void }> {
    return new Promise((prepared, refused) => {
      this.#inTurn(async () => {
        const { objections, loaded } = await this.tryAdministrators(administrators);
        if (loaded === undefined || objections.length > 0) throw new Error(objections.join('; '));
        const policy = await compileInSlices(loaded, this.#policy.hash);
        await new Promise<void>((decided) => {
          const commit = (): void => {
            this.#options = { ...this.#options, administrators };
            this.#policy = policy;
            decided();
          };
          prepared({ commit, undo: decided });
        });
      }).catch(refused);
    });
  }

  async #writeFile(bytes: Uint8Array): Promise<void> {
    const { file, log } = this.#options;
    const kept = await writePolicyFile(file, bytes, this.#options.history);
    if (kept !== undefined)
      log('warn', 'what the policy file held was never in force, and is kept', { hash: kept });
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#reloadTimer);
    this.#watched?.close();
  }

  /**
   * @param hash of `bytes`
   * @throws PolicyError, AuditError, or what `write` throws: then nothing has changed in here
   */
  async #replaceBy(
    bytes: Uint8Array,
    hash: string,
    by: string,
    write: () => Promise<void>,
  ): Promise<PolicySet> {
    if (this.#ofCluster !== undefined)
      throw new Failure('CONFLICT', 'no broker of a cluster changes its policy alone');
    const before = this.#policy.hash;
    this.#unwritten = '';
    if (hash === before) {
      await write();
      return this.#policy;
    }
    const reading = await this.#read(bytes, before);
    const { loaded, differences } = reading;
    const policy = await compileInSlices(loaded, hash);
    const governed = this.#governed(policy, reading, by);
    for (const warning of loaded.warnings)
      this.#options.log('warn', 'in the policy that comes into force', { what: formatSourceIssue(warning) });
    const approval = await governed?.approvals.take(governed.petition);
    // Recorded first: what is not on record does not grant.
    try {
      await this.#options.history.keep(bytes);
      await this.#record({ before, policy, differences, by, approval }, approval);
      approval?.keep();
    } catch (error) {
      await approval?.giveBack();
      throw error;
    }
    try {
      await write();
    } catch (error) {
      if (policy.governance !== undefined && approval !== undefined) {
        // The log says what is in force, and the file nothing.
        this.#enforce(policy);
        this.#unwritten = `the policy file cannot be written, and is not what is in force: ${String(error)}`;
        this.#options.log('warn', 'policy activated, but the policy file is another', {
          error: String(error),
        });
        return policy;
      }
      this.#recordRefusal({
        offered: hash,
        why: `the policy file cannot be written: ${String(error)}`.slice(0, 512),
      });
      throw error;
    }
    this.#enforce(policy);
    this.#options.log('info', 'policy activated', { hash, rules: policy.ruleCount });
    return policy;
  }

  #enforce(policy: PolicySet, tolerated: readonly SourceIssue[] = []): void {
    this.#policy = policy;
    this.#tolerated = tolerated;
    this.#loadedAt = new Date().toISOString();
    for (const follower of this.#followers) follower();
  }

  /** Durable once it resolves, and remembered beside the log. */
  async #record(activation: Parameters<typeof activationEntry>[0], approval?: ApprovalUse): Promise<void> {
    const { audit, store, log } = this.#options;
    const next = { hash: activation.policy.hash, isGoverned: activation.policy.governance !== undefined };
    await store.begin(this.#recorded, next);
    // While the state answered, people may have rejected it: looked at in the turn in which the log gets the entry.
    const objection = approval?.objection();
    if (objection !== undefined) throw objection;
    await audit.append(activationEntry(activation));
    this.#recorded = next;
    try {
      await store.settle(next);
    } catch (error) {
      // What was begun, with the log, says as much at the next start.
      log('warn', 'the state does not say yet which policy is in force', { error: String(error) });
    }
  }

  /**
   * What people have to agree to, and who asks them; undefined: nothing.
   *
   * @throws Failure BUSY when nobody can be asked; REQUEST_INVALID when they could not be shown what changes
   */
  #governed(
    policy: PolicySet,
    { isCompared, differences }: PolicyReading,
    by: string,
  ): { readonly petition: Petition; readonly approvals: AskedApprovals } | undefined {
    const allowance = governedChange(this.#policy, policy);
    if (allowance === undefined) return undefined;
    if (!isCompared) throw new Failure('REQUEST_INVALID', NOT_COMPARED);
    const approvals = this.#options.approvals?.();
    if (approvals === undefined) throw new Failure('BUSY', 'approvals cannot be looked up now');
    const petition = policyPetition({
      by,
      before: this.#policy.hash,
      after: policy.hash,
      differences,
      allowance,
    });
    return { petition, approvals };
  }

  /** After a start under governance, and in a cluster: a file that is not what is in force is told of, and changes nothing. */
  async #lookAtFile(): Promise<void> {
    try {
      await this.reload();
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
    }
  }

  async #read(bytes: Uint8Array, before: string): Promise<PolicyReading> {
    return this.#readAgainst(bytes, await this.#options.history.read(before), false);
  }

  async #readAgainst(
    bytes: Uint8Array,
    before: Uint8Array | undefined,
    asksForGain: boolean,
  ): Promise<PolicyReading> {
    const { file, administrators, trustDomain, evidenceSources, names } = this.#options;
    if (bytes.length > MAX_POLICY_BYTES)
      return { loaded: tooLarge(file), isCompared: false, differences: [] };
    return readPolicy({
      bytes,
      options: { file, administrators, trustDomain, evidenceSources, now: Date.now(), ...names?.() },
      before,
      asksForGain,
      several: this.#options.severalKeys?.(),
    });
  }

  #recordRefusal(detail: Record<string, string | number>): void {
    this.#options.audit
      .append({
        kind: 'policy',
        subject: 'lastmile',
        operation: 'activate',
        decision: 'deny',
        performed: 'no',
        detail,
      })
      .catch((error) =>
        this.#options.log('error', 'a refused policy is not on record', { error: String(error) }),
      );
  }

  #reloadSoon(delayMs: number): void {
    if (this.#isClosed) return;
    clearTimeout(this.#reloadTimer);
    this.#reloadTimer = setTimeout(() => void this.#reloadQuietly(), delayMs);
  }

  async #reloadQuietly(): Promise<void> {
    try {
      const hash = await readPolicyFile(this.#options.file).then(policyHash, (error: unknown) => {
        // `reload` records the refusal of a file that is too large.
        if (!(error instanceof PolicyError)) throw error;
      });
      if (hash !== this.#seenHash) await this.reload();
    } catch (error) {
      // Told by reload itself; a file that is away for a moment is told when it comes back wrong.
      if (!(error instanceof Failure))
        this.#options.log('warn', 'policy file is not in force', { error: String(error) });
    }
  }

  #inTurn<T>(change: () => Promise<T>): Promise<T> {
    const turn = this.#tail.then(change);
    // Whoever comes next waits for the end of this one, not for its success.
    this.#tail = turn.then(
      () => undefined,
      () => undefined,
    );
    return turn;
  }
}

const NOT_COMPARED =
  'the policy in force is no longer among the kept policies, so that nobody can be shown what changes: bring the directory of policies back from a copy';
const UNDER_WAY =
  'the policy file has a change that is not in force: try again when an operator has put it into force, or taken it back';
const GOVERNED =
  'the policy file is not the policy in force, and `governance` lets no file change it: propose it, or put the file back';
const SHARED = `the policy file is not the policy of the cluster, which no file changes: hand it in by ${commandName('policy propose')}, or put back what ${commandName('policy show')} prints`;

/** A policy with mistakes, as who handed it in is told. */
export function asRequest(cause: unknown): never {
  if (!(cause instanceof PolicyError)) throw cause;
  throw new Failure('REQUEST_INVALID', `policy refused: ${cause.message}`, { cause });
}

function tooLarge(file: string): LoadedPolicy {
  return loadPolicy(new Uint8Array(MAX_POLICY_BYTES + 1), { file });
}
