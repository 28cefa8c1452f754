/**
 * Holds and replaces the active policy. Security depends on the order of the steps: validate, approve, store the
 * text, update the state, audit, and only then enforce.
 */

import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import type { GainsByReader } from '../../../policy/diff/gains.ts';
import { describeCheck, type PolicyCheck } from '../../../policy/load/check.ts';
import type { KnownNames } from '../../../policy/load/lint-rules.ts';
import { type LoadedPolicy, loadPolicy, MAX_POLICY_BYTES } from '../../../policy/load/load.ts';
import { formatSourceIssue, PolicyError, type SourceIssue } from '../../../policy/source/source-issue.ts';
import type { ActivationTerms, PolicyProposal, ProposalTerms } from '../../api/control/policy-service.ts';
import { loadPolicyCode } from '../../api/wire/certificate-code.ts';
import type { ChangeApprovals, Clearance } from '../../approvals/governed-change.ts';
import { AnnouncedEdits, type PolicyEdit } from '../../audit/entry/announced-edits.ts';
import { AuditError } from '../../audit/entry/entry.ts';
import { commandName } from '../../base/command-hint.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { messageOf } from '../../base/unknown.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { Failure } from '../../common/errors/failure.ts';
import { WatchedFiles } from '../../common/fs/watched-files.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { exactly, type ResponseOf } from '../../proto/message-types.ts';
import type { PendingProposal } from '../../state/tables/activation-rows.ts';
import type { KnownPolicy, PolicyStore } from '../../state/tables/policy-rows.ts';
import {
  type ActivationNote,
  activationEntry,
  governedPolicy,
  lastActivatedPolicy,
  listActivations,
  type PolicyLog,
  readAnnouncedEdits,
} from './activations.ts';
import { type ChangeContext, changeToRead, loadOptions } from './change-context.ts';
import type { CountKeeper } from './count-keeper.ts';
import {
  outdatedMessage,
  type ToleratedFindings,
  toleratedBy,
  type WithFirstFindings,
  withFirstFindings,
} from './first-findings.ts';
import {
  type PolicyHistoryStore,
  policyHash,
  readPolicyFile,
  requireWritable,
  writePolicyFile,
} from './history.ts';
import { LastingOverlaps, type OverlapMark, withOverlaps } from './overlap-mark.ts';
import { checkAtStart, fileUnlessHeld, keepIfLost, readStaleOrigins } from './policy-at-start.ts';
import {
  activatePolicy,
  CANNOT_COMPARE_MESSAGE,
  type PolicyChange,
  type PolicyRequest,
  type PolicyTarget,
  proposePolicy,
  requireCurrentBase,
  rethrowAsInvalidRequest,
} from './policy-pipeline.ts';
import {
  compileInSlices,
  compileWhileServing,
  type PolicyReadResult,
  type PolicyToRead,
  readPolicy,
} from './reader.ts';
import { heldFileMessage, outdatedFileMessage } from './recovery-hold.ts';
import { FileRefusal, fallbackAlarm, type RefusalCause, refusalAlarm } from './refusal-alarms.ts';
import { weakeningNote } from './weakening.ts';

interface PolicyHolderOptions extends ChangeContext {
  readonly history: PolicyHistoryStore;
  readonly audit: PolicyLog;
  /** Records the active policy in the state, independently of the audit log. */
  readonly store: PolicyStore;
  readonly counts?: CountKeeper | undefined;
  /** Without it, a change that needs votes is refused. */
  readonly approvals?: (() => ChangeApprovals | undefined) | undefined;
  /** A policy precompiled by the new process during an upgrade. Used if it turns out to be the active one. */
  readonly compiled?: CompiledPolicy | undefined;
  readonly shared?: SharedStart | undefined;
  readonly log: Log;
}

/** The cluster's policy, which replaces the file at startup, and the note to audit if that is a change. */
export interface SharedStart {
  readonly bytes: Uint8Array;
  readonly note: ActivationNote;
}

type HowToRead = Pick<PolicyToRead, 'asksForGain' | 'skipsDiff' | 'lastingOverlaps' | 'staleOrigins'>;

export interface CompiledPolicy extends WithFirstFindings {
  readonly policy: PolicySet;
  readonly lastingOverlaps?: OverlapMark;
}

export function compileActivePolicy(
  bytes: Uint8Array,
  names: Pick<PolicyHolderOptions, 'file' | 'administrators' | 'trustDomain'>,
): CompiledPolicy {
  const first = withFirstFindings(loadPolicy(bytes, { ...names, now: Date.now(), isInForce: true }));
  return { ...first, policy: compileLoadedPolicy(first.loaded, policyHash(bytes)) };
}

/** Compiles again only if some overlap lasts. */
function underMark(compiled: CompiledPolicy, mark: OverlapMark): CompiledPolicy {
  const loaded = withOverlaps(compiled.loaded, mark);
  const policy = loaded.lasting?.size ? compileLoadedPolicy(loaded, compiled.policy.hash) : compiled.policy;
  return { ...compiled, loaded, policy, lastingOverlaps: loaded.tenants.length === 0 ? undefined : mark };
}

/** Whoever can change the file has access to the host, so a weakened quorum is overridden. */
function noteOfFile(
  change: Partial<Pick<PolicyReadResult, 'differences' | 'weakened'>> = {},
): ActivationNote {
  const { differences = [], weakened = [] } = change;
  return { by: '', differences, weakening: weakeningNote(weakened, true) };
}

const RETRY_MS = 1000;
const DAY_MS = 86_400_000;

/**
 * Applies changes one at a time. An invalid file leaves the old policy active, and is audited and shown in `status`.
 * Under `governance` the file is ignored, even across restarts: a replacement must be proposed, approved and
 * activated by hash. A cluster also ignores the file: `cluster/` decides and calls `adopt`.
 * `RecoveryHold` keeps a file with a superseded policy, or with an edit of one, from being applied.
 */
export class PolicyHolder {
  #options: PolicyHolderOptions;
  #policy: PolicySet;
  /** The last activation in the audit log. */
  #recorded: KnownPolicy | undefined;
  #edits = new AnnouncedEdits();
  #seenHash: string;
  #voided: { readonly hash: string; readonly warning: string | undefined } | undefined;
  #compared: { readonly hash: string; readonly gains: GainsByReader } | undefined;
  /** Hash of the cluster-wide policy, or undefined on a standalone broker. */
  #clusterHash: string | undefined;
  /** Hash of the previous policy. A file that still contains it may be overwritten with the cluster's policy. */
  #superseded: string | undefined;
  /** The file's hash when `reload` last judged it. An activation supersedes that content, and no later edit. */
  #fileHash: string;
  #refusal: { readonly id: RefusalCause; readonly message: string } | undefined;
  #loadedAt = new Date().toISOString();
  #watched: WatchedFiles | undefined;
  #reloadTimer: NodeJS.Timeout | undefined;
  readonly #changes = new SerialWork();
  #tolerated: ToleratedFindings;
  #overlaps: LastingOverlaps;
  /** Caches the result of `ruleIssues` until its inputs change. */
  #ruleIssues: { readonly cacheKey: string; readonly rules: readonly SourceIssue[] } = {
    cacheKey: '',
    rules: [],
  };
  #isClosed = false;
  readonly #listeners: (() => void)[] = [];
  /** A cluster replaces this: see `PolicyToRead.keepsOverlaps`. */
  keepsOverlaps: () => boolean = () => false;

  private constructor(options: PolicyHolderOptions, compiled: CompiledPolicy) {
    this.#options = options;
    this.#policy = compiled.policy;
    this.#seenHash = compiled.policy.hash;
    this.#fileHash = options.hold.dismissed ?? compiled.policy.hash;
    this.#tolerated = toleratedBy(compiled);
    this.#overlaps = new LastingOverlaps(compiled);
  }

  /**
   * @throws PolicyError if there is no valid policy; AuditError if a change cannot be audited; StateError if the log
   * and the state disagree about the active policy, or a governed policy's text is missing
   */
  static async open(options: PolicyHolderOptions): Promise<PolicyHolder> {
    const { administrators, trustDomain, file, history, compiled, shared } = options;
    const names = { file, administrators, trustDomain };
    const last = await lastActivatedPolicy(options.audit, await options.store.known());
    await options.store.settle(last);
    if (shared === undefined) await keepIfLost(options, last);
    const governed = shared === undefined ? await governedPolicy(last, history) : undefined;
    // During an upgrade, leave the file to `startWatching`, so that a recently saved error cannot stop the service.
    const handedOver = compiled && last && (await history.read(last.hash));
    // No requests are being served yet, so compile on the main thread.
    const bytes = shared?.bytes ?? governed ?? handedOver ?? (await fileUnlessHeld(options, last?.hash));
    const offered =
      compiled?.policy.hash === policyHash(bytes) ? compiled : compileActivePolicy(bytes, names);
    const change = shared ? undefined : await checkAtStart(options, bytes, last);
    const chosen = underMark(offered, shared?.note.lastingOverlaps ?? change?.mark);
    const { policy, lastingOverlaps } = chosen;
    await loadPolicyCode(policy);
    await history.keep(bytes);
    const holder = new PolicyHolder(options, chosen);
    holder.#recorded = last;
    holder.#edits = await readAnnouncedEdits(options.audit.reader);
    holder.#superseded = last?.hash;
    if (last?.hash !== policy.hash || last.lastingOverlaps !== lastingOverlaps) {
      const note = shared?.note ?? noteOfFile(change);
      await holder.counts?.keep(change?.counts);
      await holder.#record({ ...note, before: last?.hash ?? '', policy, lastingOverlaps });
    }
    const mayDiffer = governed !== undefined || options.hold.isOn;
    if (shared === undefined && mayDiffer) await holder.#checkFile();
    return holder;
  }

  follow(follower: () => void): void {
    this.#listeners.push(follower);
  }

  hasIssuer(name: string): boolean {
    return this.#options.evidenceSources?.some(({ issuer }) => issuer === name) === true;
  }

  /** Also retries a rejected policy file, which may have been saved just before its issuer was configured. */
  setEvidenceSources(evidenceSources: KnownNames['evidenceSources']): void {
    this.#options = { ...this.#options, evidenceSources };
    void this.#changes.enqueue(async () => {
      if (this.#refusal === undefined) return;
      this.#seenHash = this.#policy.hash;
      this.#reloadSoon(0);
    });
  }

  get current(): PolicySet {
    return this.#policy;
  }

  /** The hash of the policy that a change replaces. A canary enforces a staged policy instead. */
  get baseHash(): string {
    return this.#clusterHash ?? this.#policy.hash;
  }

  get loadedAt(): string {
    return this.#loadedAt;
  }

  /** The active policy's findings. `ruleIssues` adds those that depend on the time or on lastmile.yaml. */
  get tolerated(): ToleratedFindings {
    return this.#tolerated;
  }

  get overlaps(): LastingOverlaps {
    return this.#overlaps;
  }

  get findingsWarning(): string | undefined {
    const { count } = this.#tolerated;
    if (count === 0) return undefined;
    return `the active policy has ${outdatedMessage(count)}: ${commandName('status')} prints the edits`;
  }

  /** Why the latest policy file is not active, or empty if it is. */
  get refusal(): string {
    return this.#refusal?.message ?? '';
  }

  refusalAlarms(): Alarm[] {
    if (this.#refusal === undefined) return [];
    const facts = {
      file: this.#options.file,
      offered: this.#seenHash,
      active: this.#policy.hash,
      isGoverned: this.#policy.governance !== undefined,
      isShared: this.#clusterHash !== undefined,
      wasActive: this.#options.hold.holds(this.#seenHash, this.#policy.hash),
    };
    return [refusalAlarm(this.#refusal.id, facts)];
  }

  /** True from a recovery until the file has the active policy. Meanwhile the file cannot bring back an earlier one. */
  get isHeld(): boolean {
    return this.#options.hold.isAfterRecovery;
  }

  /** True if a recovery could not make the latest policy active. No workload is served until an operator decides. */
  get isSuperseded(): boolean {
    // A member follows its cluster's policy, whatever it recovered.
    if (this.#clusterHash !== undefined) return false;
    const { hash } = this.#policy;
    return this.#options.hold.latest(hash) !== hash;
  }

  /** Warns if a recovery could not make the latest policy active, until an operator decides. */
  async recoveryAlarms(): Promise<Alarm[]> {
    const { hold, history } = this.#options;
    const { hash } = this.#policy;
    const latest = hold.latest(hash);
    if (latest === hash) return [];
    const text = await history.read(latest).catch(() => undefined);
    return [
      fallbackAlarm(hash, latest, { isStored: text !== undefined, refusesWorkloads: this.isSuperseded }),
    ];
  }

  /** In a cluster, records that an operator has chosen the active policy. */
  confirm(): Promise<void> {
    return this.#changes.enqueue(() => this.#options.hold.decide());
  }

  /** Starts watching the policy file. Once this resolves, any kind of change is detected. */
  startWatching(): Promise<void> {
    const { file, log } = this.#options;
    this.#watched = new WatchedFiles({
      paths: [file],
      maxBytes: MAX_POLICY_BYTES,
      // Report a missing or oversized file once.
      changed: async ([found]) => {
        if (found?.bytes === undefined) await this.#reloadQuietly();
      },
      // Compare with the last processed hash instead of the last poll, because an activation also writes this file.
      looked: ([found]) => {
        if (found?.bytes !== undefined && `sha256:${found.sha256}` !== this.#seenHash)
          void this.#reloadQuietly();
      },
      onError: (message, error) => log('warn', message, { error: String(error) }),
    });
    return this.#watched.start();
  }

  /** @throws Failure REQUEST_INVALID listing every error; AuditError, after which the old policy stays until a retry */
  reload(): Promise<PolicySet> {
    return this.#changes.enqueue(async () => {
      let hash = '';
      try {
        const bytes = await readPolicyFile(this.#options.file);
        hash = policyHash(bytes);
        const policy = await this.#applyFile(bytes, hash);
        if (hash === policy.hash) await this.#endHold();
        this.#refusal = undefined;
        this.#seenHash = hash;
        this.#fileHash = hash;
        return policy;
      } catch (cause) {
        if (cause instanceof AuditError) {
          this.#reloadSoon(RETRY_MS);
          throw cause;
        }
        throw this.#refuseFile(hash, cause);
      }
    });
  }

  /** @param hash empty if the file cannot be read */
  #refuseFile(hash: string, cause: unknown): Failure {
    const why = messageOf(cause);
    if (this.#refusal === undefined || this.#seenHash !== hash) {
      this.#options.log('error', 'changed policy refused: the previous policy stays active', { why });
      this.#recordRefusal({ offered: hash, why: why.slice(0, 512) });
    }
    this.#refusal = cause instanceof FileRefusal ? cause : { id: 'policy-file-invalid', message: why };
    this.#seenHash = hash;
    if (hash !== '') this.#fileHash = hash;
    return new Failure('REQUEST_INVALID', `policy refused, the previous policy stays active: ${why}`, {
      cause,
    });
  }

  async #applyFile(bytes: Uint8Array, hash: string): Promise<PolicySet> {
    const { hold, history } = this.#options;
    if (this.#clusterHash !== undefined) {
      if ([this.#clusterHash, this.#policy.hash, hold.dismissed].includes(hash)) return this.#policy;
      await this.#requireValid(bytes);
      throw new FileRefusal('policy-file-differs-from-cluster', CLUSTER_FILE_MESSAGE);
    }
    if (hold.holds(hash, this.#policy.hash)) {
      if (hash === hold.dismissed) return this.#policy;
      // The recovery may have known only the hash, and an activation by hash needs the text.
      await history.keep(bytes);
      await hold.noteStale(hash);
      throw new FileRefusal(
        'policy-file-held',
        heldFileMessage(hash, this.#policy.hash, this.#policy.governance !== undefined),
      );
    }
    if (hash === this.#policy.hash) return this.#policy;
    if (this.#policy.governance !== undefined) {
      await this.#requireValid(bytes);
      throw new FileRefusal('policy-file-needs-approval', GOVERNED_FILE_MESSAGE);
    }
    await this.#requireCaughtUp(bytes, hash);
    // Whoever can change the file has access to the host.
    return this.#replaceBy({ bytes, by: '', takeProof: async () => true });
  }

  /** A file that cannot be proposed must not be offered for activation. @throws PolicyError */
  async #requireValid(bytes: Uint8Array): Promise<void> {
    const { loaded } = await this.#readAgainst(bytes, await this.#activeText(), { skipsDiff: true });
    if (loaded.issues.length > 0) throw new PolicyError(loaded.issues);
  }

  /** Judges by the content, because a deployment tool may never give the file the active policy. @throws FileRefusal */
  async #requireCaughtUp(bytes: Uint8Array, hash: string): Promise<void> {
    const staleOrigins = await readStaleOrigins(this.#options, hash, this.#policy.hash);
    if (staleOrigins.length === 0) return;
    const how = { skipsDiff: true, staleOrigins };
    const { loaded, isOutdated } = await this.#readAgainst(bytes, await this.#activeText(), how);
    if (loaded.issues.length > 0) throw new PolicyError(loaded.issues);
    if (isOutdated) throw new FileRefusal('policy-file-held', outdatedFileMessage(this.#options.file));
  }

  /** Sees at once that a command has updated a lagging file, whose next edit may otherwise come before the watcher. */
  async checkLaggingFile(): Promise<void> {
    if (this.#options.hold.isOn) await this.#reloadQuietly();
  }

  /** Records who is about to edit the file. Returns why it did not, or undefined. */
  async announce(edit: PolicyEdit, audit: () => Promise<number>): Promise<string | undefined> {
    const mayActivate = ['Admin.ReloadPolicy', 'Admin.ActivatePolicy'].some(
      (method) => this.#policy.decideMethod({ spiffeId: edit.by, method }).effect !== 'deny',
    );
    // This reads files, so in the queue any reader's calls could delay an activation.
    const refusal = edit.withdrawn ? undefined : await this.#checkEdit(edit, mayActivate);
    if (refusal !== undefined) return refusal;
    return await this.#changes.enqueue(async () => {
      if (edit.withdrawn && !this.#edits.isOpen(edit)) return 'you have no open announcement of this edit';
      if (!edit.withdrawn && !this.#edits.hasRoomFor(edit.by, mayActivate)) {
        return 'too many edits were announced since the last activation';
      }
      this.#edits.add({ ...edit, leaf: await audit() });
      return undefined;
    });
  }

  /** A claim is credible if it names a file that nobody else has seen yet. */
  async #checkEdit({ after }: PolicyEdit, mayActivate: boolean): Promise<string | undefined> {
    const inFile = await readPolicyFile(this.#options.file).then(policyHash, () => '');
    if (after === inFile) return "the broker's policy file already has this content";
    if ((await this.#options.history.read(after)) === undefined) return undefined;
    // Any reader knows the earlier policies, and could otherwise claim the next rollback.
    return mayActivate ? undefined : 'it restores an earlier policy, and your role cannot activate policies';
  }

  /** A failure leaves the hold on, which is safe, until the next reload or start. */
  async #endHold(): Promise<void> {
    const { hold, log } = this.#options;
    await hold
      .end(this.#policy.hash)
      .catch((error) =>
        log('warn', 'cannot record that the policy file is current', { error: String(error) }),
      );
  }

  /** The counts, approvals and overlaps that activating the current policy ended. It is kept because the file watcher usually precedes `policy reload`. */
  get voidWarning(): string | undefined {
    return this.#voided?.hash === this.#policy.hash ? this.#voided.warning : undefined;
  }

  /** Returns the gains of a policy if it was the last one to be compared, as it is just after its activation. */
  gainsOf(hash: string): GainsByReader | undefined {
    return this.#compared?.hash === hash ? this.#compared.gains : undefined;
  }

  readFile(): Promise<Uint8Array> {
    return readPolicyFile(this.#options.file).catch(rethrowAsInvalidRequest);
  }

  /** Validates a policy as the replacement of `before`, without applying it. */
  examine(bytes: Uint8Array, before: Uint8Array, how: HowToRead): Promise<PolicyReadResult> {
    return this.#readAgainst(bytes, before, { asksForGain: true, lastingOverlaps: undefined, ...how });
  }

  get counts(): CountKeeper | undefined {
    return this.#options.counts;
  }

  /** Activates a policy that the cluster has activated or staged here. If it throws, nothing has changed. */
  adopt(bytes: Uint8Array, note: ActivationNote): Promise<void> {
    return this.#changes.enqueue(async () => {
      const { file, administrators, trustDomain, history, log } = this.#options;
      const compiled = await compileWhileServing(bytes, { file, administrators, trustDomain }, note);
      const { policy } = compiled;
      await loadPolicyCode(policy);
      await history.keep(bytes);
      await this.#record({ ...note, before: this.#policy.hash, policy });
      this.#enforce({ ...compiled, lastingOverlaps: note.lastingOverlaps });
      log('info', 'policy activated', { hash: policy.hash, rules: policy.ruleCount });
    });
  }

  /** From now on the file has no effect. It is replaced if it is only out of date, or kept and reported if edited. */
  async setClusterPolicy(hash: string, wasActivated: (hash: string) => Promise<boolean>): Promise<void> {
    const previous = this.#clusterHash;
    // Recheck a file with another hash, since it may contain a policy that was staged here until now.
    if (hash === previous && this.#seenHash === hash) return;
    this.#clusterHash = hash;
    const { file, hold, history, log } = this.#options;
    const stale = [previous ?? this.#superseded, hold.dismissed];
    await this.#changes.enqueue(async () => {
      try {
        const inFile = policyHash(await readPolicyFile(file));
        if (hash === previous || hash === inFile) return;
        if (stale.includes(inFile)) {
          const bytes = await history.read(hash);
          const isWritten = bytes !== undefined && (await this.#writeFile(bytes, inFile));
          if (!isWritten) await hold.dismiss(inFile, inFile);
        } else if (previous === undefined && (await wasActivated(inFile))) {
          // A new member's ConfigMap may have any earlier policy.
          await requireWritable(file).catch(() => hold.dismiss(inFile, inFile));
        }
      } catch (error) {
        log('warn', 'policy activated, but the policy file could not be updated', { error: String(error) });
      }
    });
    await this.#checkFile();
  }

  /** Returns the text of a stored policy, or undefined. An empty hash selects the active policy. */
  read(hash: string): Promise<Uint8Array | undefined> {
    return this.#options.history.read(hash === '' ? this.#policy.hash : hash);
  }

  /**
   * Returns the errors and warnings of a change, using this broker's known names, without applying it.
   * @param before stands for the active policy
   */
  async check(bytes: Uint8Array, file: string, before?: Uint8Array): Promise<PolicyCheck> {
    const change = changeToRead(
      this.#options,
      bytes,
      before ?? (await this.#activeText()),
      this.#policy.hash,
    );
    const options = { ...change.options, file };
    const { mark, rules } = this.#overlaps;
    const warnsOfOverlaps = this.keepsOverlaps() && mark === undefined ? undefined : rules;
    const { loaded, omittedFindings } = await this.#parse({
      ...change,
      options,
      warnsOfOverlaps,
      skipsDiff: true,
    });
    return describeCheck(loaded, options, omittedFindings);
  }

  /** Warns of rules that match no key, which workloads cannot tell from a denial. */
  async ruleIssues(): Promise<readonly SourceIssue[]> {
    const { now, knownWorkloads: _slow, ...names } = loadOptions(this.#options);
    if (names.knownKeys === undefined) return [];
    const { hash } = this.#policy;
    const cacheKey = JSON.stringify([hash, names, Math.floor(now / DAY_MS)]);
    if (this.#ruleIssues.cacheKey === cacheKey) return this.#ruleIssues.rules;
    const bytes = await this.#options.history.read(hash);
    if (bytes === undefined) return [];
    const reading = await this.#parse({
      bytes,
      options: { ...names, now, isInForce: true },
      before: undefined,
    });
    const { issues, warnings } = reading.loaded;
    const rules = warnings.filter(({ path }) => path.endsWith('.keys'));
    if (hash !== this.#policy.hash) return rules;
    if (issues.length === 0) this.#tolerated = toleratedBy(reading);
    this.#ruleIssues = { cacheKey, rules };
    return rules;
  }

  /** Newest first; `limit` is 1 to 1000. */
  async activations(limit: number) {
    const activations = await listActivations(this.#options.audit, this.#options.history, limit);
    const sent = activations.map(({ isGoverned: _isGoverned, ...rest }) => rest);
    return exactly<ResponseOf<'Admin', 'ListPolicies'>['activations']>()(sent);
  }

  /**
   * Stores a proposal (by default the policy file) and requests any approval, which the proposer `by` cannot give.
   * @throws Failure REQUEST_INVALID listing every error in the policy; CONFLICT if it is outdated
   */
  propose(
    content: Uint8Array | undefined,
    by: string,
    why = '',
    terms: ProposalTerms = {},
  ): Promise<PolicyProposal> {
    return this.#changes.enqueue(async () => {
      const bytes = content ?? (await this.readFile());
      return proposePolicy(this.#target(), { ...terms, bytes, by, why });
    });
  }

  pendingProposal(hash: string): Promise<PendingProposal | undefined> {
    return this.#options.history.pendingProposal(hash);
  }

  /**
   * Activates a stored policy. If it needs votes, `by` must be the proposer.
   * @throws Failure REQUEST_INVALID if it is missing or no longer valid; CONFLICT if it is outdated; APPROVAL_REQUIRED
   */
  activate(hash: string, by: string, recheck?: () => void, terms: ActivationTerms = {}): Promise<PolicySet> {
    return this.#afterFile(async () => {
      const bytes = await this.#options.history.read(hash);
      if (bytes === undefined)
        throw new Failure(
          'REQUEST_INVALID',
          'no policy with this hash was ever activated or proposed on this broker',
        );
      const pending = await this.pendingProposal(hash);
      if (hash !== this.#policy.hash) requireCurrentBase(pending?.base, this.#policy.hash);
      try {
        return await this.#supersedeFile({ ...terms, bytes, by, recheck, author: pending?.by });
      } catch (cause) {
        if (!(cause instanceof PolicyError)) throw cause;
        throw new Failure('REQUEST_INVALID', `this version can no longer be activated: ${cause.message}`, {
          cause,
        });
      }
    });
  }

  /**
   * Edits and activates the policy in one serialised step, so that concurrent edits cannot undo each other.
   * @throws PolicyError; Failure APPROVAL_REQUIRED, or CONFLICT if the file has an unapplied change
   */
  amend(
    edit: (active: Uint8Array) => Uint8Array,
    by: string,
    recheck?: () => void,
    why = '',
  ): Promise<PolicySet> {
    return this.#afterFile(async () => {
      if (this.#refusal !== undefined) {
        throw new Failure('CONFLICT', UNAPPLIED_CHANGE_MESSAGE, { because: 'change-in-progress' });
      }
      const active = await this.#activeText();
      if (active === undefined) throw new Failure('REQUEST_INVALID', CANNOT_COMPARE_MESSAGE);
      return this.#supersedeFile({ bytes: edit(active), by, why, recheck });
    });
  }

  /** Queues a change behind any edit of the file that the watcher has yet to see, which it would otherwise dismiss. */
  async #afterFile<T>(change: () => Promise<T>): Promise<T> {
    await this.#reloadQuietly();
    return this.#changes.enqueue(change);
  }

  /** Activates a policy through the API. The file gets it if it is writable, and is otherwise held back. */
  async #supersedeFile(request: PolicyRequest): Promise<PolicySet> {
    const { hold } = this.#options;
    const policy = await this.#replaceBy(request, () => hold.dismiss(this.#fileHash, this.#policy.hash));
    await hold.decide();
    if (await this.#writeFile(request.bytes, this.#fileHash)) {
      this.#fileHash = policy.hash;
      await this.#endHold();
    }
    this.#seenHash = this.#fileHash;
    this.#refusal = undefined;
    return policy;
  }

  /** Under `governance`, a running broker rejects additions, which would grant a role without approval. */
  async tryAdministrators(
    administrators: readonly string[],
  ): Promise<{ readonly objections: readonly string[]; readonly loaded?: LoadedPolicy }> {
    const { file, trustDomain, history } = this.#options;
    const added = administrators.filter((id) => !this.#options.administrators.includes(id));
    if (added.length > 0 && this.#policy.governance !== undefined)
      return {
        objections: [
          `administrators: the policy has \`governance\`, so ${added.join(', ')} cannot be added while the broker is running: grant them a role with ${commandName('policy propose')}`,
        ],
      };
    const bytes = await history.read(this.#policy.hash);
    if (bytes === undefined) return { objections: [`administrators: ${CANNOT_COMPARE_MESSAGE}`] };
    const options = { file, administrators, trustDomain, isInForce: true };
    const { loaded } = await this.#parse({ bytes, options, before: undefined });
    return {
      loaded,
      objections: loaded.issues.map((issue) => `administrators: ${formatSourceIssue(issue)}`),
    };
  }

  /** Blocks other policy changes until `commit` or `undo` is called. @throws Error listing the reasons for rejection */
  prepareAdministrators(administrators: readonly string[]): Promise<{ commit(): void; undo(): void }> {
    return new Promise((prepared, refused) => {
      this.#changes
        .enqueue(async () => {
          const { objections, loaded } = await this.tryAdministrators(administrators);
          if (loaded === undefined || objections.length > 0) throw new Error(objections.join('; '));
          const policy = await compileInSlices(
            { ...loaded, lasting: this.#overlaps.rules },
            this.#policy.hash,
          );
          await new Promise<void>((decided) => {
            const commit = (): void => {
              this.#options = { ...this.#options, administrators };
              this.#policy = policy;
              decided();
            };
            prepared({ commit, undo: decided });
          });
        })
        .catch(refused);
    });
  }

  /** Returns true if the file now has `bytes`. It stays as it is if it is read-only, or no longer has `expected`. */
  async #writeFile(bytes: Uint8Array, expected: string): Promise<boolean> {
    const { file, history, log } = this.#options;
    try {
      const found = policyHash(await readPolicyFile(file));
      if (found === policyHash(bytes)) return true;
      if (found !== expected) return false;
      const kept = await writePolicyFile(file, bytes, history);
      if (kept !== undefined)
        log('warn', 'saved the previous policy file, which was never activated', { hash: kept });
      return true;
    } catch (error) {
      log('info', 'the policy file keeps its text, which has no effect until it changes', {
        why: String(error),
      });
      return false;
    }
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#reloadTimer);
    this.#watched?.close();
  }

  /** If this throws, the active policy is unchanged. @param holdFile runs once the change is approved */
  async #replaceBy(request: PolicyRequest, holdFile?: () => Promise<void>): Promise<PolicySet> {
    const hash = policyHash(request.bytes);
    if (this.#clusterHash !== undefined) {
      throw new Failure('CONFLICT', 'a broker in a cluster cannot change its policy independently', {
        because: 'setting-conflict',
      });
    }
    if (hash === this.#policy.hash) {
      await holdFile?.();
      return this.#policy;
    }
    const activated = await activatePolicy(this.#target(), request, (change) => async (clearance) => {
      await holdFile?.();
      return this.#commit(change, clearance);
    });
    const { policy, voidWarning, overlapWarning, afreshWarning } = activated;
    this.#enforce(activated);
    this.#options.log('info', 'policy activated', { hash, rules: policy.ruleCount });
    const warning = [afreshWarning, overlapWarning, voidWarning].filter(Boolean).join('; ') || undefined;
    this.#voided = { hash, warning };
    if (warning) this.#options.log('warn', warning, { hash });
    // A failure only makes a later rollback to this policy count as outdated.
    await Promise.allSettled([this.#options.history.setPending(hash, undefined)]);
    return policy;
  }

  #target(): PolicyTarget {
    return {
      active: this.#policy,
      enforced: this.#policy,
      approvals: this.#options.approvals?.(),
      isAtomic: true,
      read: async (bytes) => this.#readAgainst(bytes, await this.#activeText()),
      keepProposed: async (bytes, by) => {
        await this.#options.history.setPending(policyHash(bytes), { base: this.#policy.hash, by });
        await this.#options.history.keepProposed(bytes);
      },
    };
  }

  /** The audit entry is a standalone broker's commit, so that an unaudited policy never grants access. */
  async #commit(change: PolicyChange, { approval, recheck }: Clearance): Promise<PolicyChange> {
    const { bytes, by, why, policy, loaded, differences, lastingOverlaps, weakening } = change;
    for (const warning of loaded.warnings)
      this.#options.log('warn', 'warning in the new policy', { what: formatSourceIssue(warning) });
    await loadPolicyCode(policy);
    await this.#options.history.keep(bytes);
    await this.counts?.keep(change.counts);
    await this.#record(
      { before: this.#policy.hash, policy, differences, by, why, approval, lastingOverlaps, weakening },
      recheck,
    );
    return change;
  }

  #enforce(compiled: CompiledPolicy): void {
    this.#policy = compiled.policy;
    this.#tolerated = toleratedBy(compiled);
    this.#overlaps = new LastingOverlaps(compiled);
    this.#ruleIssues = { cacheKey: '', rules: [] };
    this.#loadedAt = new Date().toISOString();
    for (const follower of this.#listeners) follower();
  }

  /** Durably records an activation in the audit log and the state. */
  async #record(activation: Parameters<typeof activationEntry>[0], recheck?: () => void): Promise<void> {
    const { audit, store, log } = this.#options;
    const next = { hash: activation.policy.hash, isGoverned: activation.policy.governance !== undefined };
    const isFromFile = activation.by === '' && activation.cluster === undefined;
    const edited = isFromFile ? this.#edits.noteFor(activation.before, next.hash) : {};
    await store.begin(this.#recorded, next);
    // The caller or the approval may have lapsed during the state write. Recheck them in the same tick as the append.
    recheck?.();
    await audit.append(activationEntry(activation, edited));
    this.#edits.close(edited);
    this.#recorded = next;
    try {
      await store.settle(next);
    } catch (error) {
      // The next startup recovers this from the pending record and the audit log.
      log('warn', 'cannot record the active policy in the state yet', { error: String(error) });
    }
  }

  /** Reports a file that differs from the active policy, in a cluster, under governance or during a hold. */
  async #checkFile(): Promise<void> {
    try {
      await this.reload();
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
    }
  }

  #activeText(): Promise<Uint8Array | undefined> {
    return this.#options.history.read(this.baseHash);
  }

  #parse(policy: PolicyToRead): Promise<PolicyReadResult> {
    return (this.#options.readPolicy ?? readPolicy)(policy);
  }

  async #readAgainst(
    bytes: Uint8Array,
    before: Uint8Array | undefined,
    how: HowToRead = {},
  ): Promise<PolicyReadResult> {
    if (bytes.length > MAX_POLICY_BYTES) {
      return { loaded: tooLarge(this.#options.file), isCompared: false, differences: [] };
    }
    const reading = await this.#parse({
      ...changeToRead(this.#options, bytes, before, this.#policy.hash),
      lastingOverlaps: this.#overlaps.mark,
      keepsOverlaps: this.keepsOverlaps(),
      ...how,
    });
    if (reading.gains) this.#compared = { hash: policyHash(bytes), gains: reading.gains };
    return reading;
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
        this.#options.log('error', 'cannot audit a refused policy', { error: String(error) }),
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
        // `reload` audits the rejection of an oversized or unreadable file.
        if (!(error instanceof PolicyError)) throw error;
      });
      if (hash !== this.#seenHash) await this.reload();
    } catch (error) {
      // `reload` has already logged any Failure. A briefly missing file is audited only if it comes back invalid.
      if (!(error instanceof Failure))
        this.#options.log('warn', 'policy file was not applied', { error: String(error) });
    }
  }
}

const UNAPPLIED_CHANGE_MESSAGE =
  'the policy file has an unapplied change: try again after an operator has activated or reverted it';
const GOVERNED_FILE_MESSAGE =
  'the policy file differs from the active policy, and `governance` does not allow changes by file: propose it, or revert the file';
const CLUSTER_FILE_MESSAGE = `the policy file differs from the cluster's policy, which a file cannot change: submit it with ${commandName('policy propose')}, or replace it with the output of ${commandName('policy show')}`;

function tooLarge(file: string): LoadedPolicy {
  return loadPolicy(new Uint8Array(MAX_POLICY_BYTES + 1), { file });
}
