/**
 * The steps of every key use, in their one order. In one file because that order is the security property: it is to be
 * read in one piece, from top to bottom. An operation (`operations/`) says what it needs of a key and what a token
 * is to do for it; everything else is here.
 *
 *     use → wellFormed → permit → consume → perform, with recheck before each frame → conclude, or failed
 *
 * Policy comes before the key. A caller without a rule hears the same of a key that exists and of one that does not, and
 * nothing of the catalog is looked at for it that could tell the two apart.
 *
 * Consumption comes before the token. Counted after the use, a limit of one would let through as many requests as are
 * under way at once; and a broker that dies in between would forget a use. What did not happen is given back, what may
 * have happened is not.
 *
 * Everything is looked at again after each wait, for people, for a place at a token or for its answer: meanwhile a
 * certificate expires, an identity is frozen, another policy comes into force. `recheck` and the frame that leaves for the
 * token are one turn of the event loop (`GuardedToken`), so that nothing comes between them.
 *
 * The entry comes before the release. A broker that dies after a token has answered has released nothing, or has an entry
 * that tells of it: nobody has a result of which the log knows nothing.
 */

import { AdapterError, type TokenAdapter } from '../../hsm-adapters/adapter.ts';
import { currentName } from '../../hsm-adapters/algorithms.ts';
import { type Circumstances, type Decision, type PolicySet, RAW_REFUSED } from '../../policy/decision.ts';
import { MIN_FRESHNESS_MS } from '../../policy/load/load-schedule.ts';
import { isKeyName, isReservedKeyName } from '../../policy/names/key-name.ts';
import { hostOfPeer } from '../../policy/names/peer-address.ts';
import { deniedWords } from '../../policy/replay/explained.ts';
import { auditFailure } from '../audit/entry/audit-failure.ts';
import type { Attempt, AuditLog, DigestedContent, EntryDraft } from '../audit/entry/entry.ts';
import { isWorthAnotherAttempt, toFailure } from '../common/errors/adapter-failure.ts';
import { ciphertextRejected, denied, Failure } from '../common/errors/failure.ts';
import type { Log } from '../common/telemetry/log.ts';
import type { Caller } from '../identity/caller.ts';
import { actsFor, identityFacts } from '../identity/caller-facts.ts';
import type { Standing } from '../identity/standing.ts';
import type { KeyConsumers } from '../keys/consumers/key-consumers.ts';
import { catalogEntryOf, type KeyCatalog } from '../keys/key-catalog.ts';
import type { MinDecryptVersions } from '../keys/lifecycle/min-decrypt-versions.ts';
import type { Binding, TokenKeys } from '../keys/token-keys.ts';
import { Quarantine } from '../keys/tokens/quarantine.ts';
import type { TokenPool } from '../keys/tokens/token-pool.ts';
import { type Freshness, staleView } from '../state/cluster/freshness.ts';
import type { Freezes } from '../state/freezes.ts';
import { type ContentForApprovers, nothingToShow } from './content-for-approvers.ts';
import { type Consumed, NothingConsumed } from './enforcement/consumed.ts';
import type { Consumption, Costs } from './enforcement/consumption.ts';
import { GuardedToken } from './guarded-token.ts';
import type { Call } from './idempotency/call.ts';
import type { Released, RequestUse } from './idempotency/request-use.ts';
import { fittingAlgorithm, isNamed, isOpening, noneInUse, stateObjection } from './key-fitness.ts';
import { type HandOut, Release, SharedGrounds } from './release.ts';
import { SuccessorWait } from './successor-wait.ts';
import { TokenReach } from './token-reach.ts';
import {
  type Intent,
  isPlain,
  type KeyPermitted,
  type Objecting,
  type Performed,
  type Permitted,
  Refused,
  type Run,
  type Use,
  type Work,
} from './use.ts';
import { attempt, DENIALS, entryOf, performedOf, seen, subjectOf, withHistory } from './use-entry.ts';

/** They name no key: what they tell is of all that the caller may use. */
const ABOUT_ALL: ReadonlySet<string | undefined> = new Set(['list-keys', 'watch-keys']);

export interface StepsOptions {
  readonly policy: () => PolicySet;
  readonly standing: Standing;
  readonly catalog: KeyCatalog;
  readonly minDecrypt: Pick<MinDecryptVersions, 'objection'>;
  readonly keys: TokenKeys;
  readonly pool: TokenPool;
  readonly freezes: Freezes;
  /** Undefined: this broker is alone. */
  readonly freshness?: Freshness | undefined;
  readonly audit: AuditLog;
  readonly sinks?: { readonly isStoppingKeyUse: boolean };
  readonly consumption: Consumption;
  readonly consumers: KeyConsumers;
  /** Wall-clock time by the broker's own idea of it, and how far that may be wrong; milliseconds. */
  readonly clock: { now(): number; doubtMs(): number };
  /** Leaf index of the software generation in force. */
  readonly generation: () => number;
  readonly log: Log;
}

export class Steps {
  readonly #options: StepsOptions;
  readonly #quarantine: Quarantine;
  readonly #successors: SuccessorWait;
  readonly #reach: TokenReach;
  readonly #grounds = new SharedGrounds();

  constructor(options: StepsOptions) {
    this.#options = options;
    this.#quarantine = new Quarantine(options.audit, options.log);
    this.#reach = new TokenReach(options.keys, options.policy);
    this.#successors = new SuccessorWait(options.catalog);
  }

  /** Runs one request; a refusal is on record before the caller hears of it. */
  recorded<T>(run: () => Promise<T>): Promise<T> {
    return run().catch(this.#onRecord);
  }

  readonly #onRecord = async (error: unknown): Promise<never> => {
    throw error instanceof Refused ? await this.refuse(error) : error;
  };

  /** Puts a refusal on record; what the caller is told then. */
  async refuse({ use, failure, decision, notes }: Refused): Promise<Failure> {
    const { audit, generation, policy } = this.#options;
    use.call.trace?.enter('entry');
    try {
      await audit.appendRefusal({
        ...subjectOf(use, generation(), 'deny'),
        reason: failure.reason,
        performed: 'no',
        rule: decision?.rule ?? '',
        policy: decision?.policyHash ?? policy().hash,
        inputs: { ...seen(use), ...notes },
      });
    } catch (error) {
      return auditFailure(error, 'no');
    }
    use.call.trace?.recorded();
    return this.#successors.whenDue(use, failure);
  }

  /** Who asks for what, and the moment at which it is decided. */
  use(caller: Caller, call: Call, intent: Intent): Use {
    const { operation, request, content, bytes, typed, recordedAs, stands, expiresAt } = intent;
    const { clock } = this.#options;
    const { peer } = caller;
    const { evidence, attested, svidIssuedAt, isProven } = identityFacts(caller);
    return {
      caller,
      call,
      operation,
      recordedAs,
      stands,
      expiresAt,
      key: request.key,
      algorithm: request.algorithm,
      circumstances: {
        now: clock.now(),
        clockDoubtMs: clock.doubtMs(),
        bytes,
        content,
        version: request.version ?? 0,
        typed,
        evidence,
        attested,
        svidIssuedAt,
        isProven,
        peerAddress: hostOfPeer(peer),
      },
    };
  }

  /** The request's form, the caller's identity, the view and the log. @throws Refused; Failure when the log cannot be written */
  wellFormed(use: Use, problem: () => string | undefined, object: Objecting = endWith): void {
    const text =
      use.key === '' && use.operation !== 'random' && !ABOUT_ALL.has(use.recordedAs)
        ? 'key name is missing'
        : use.key !== '' && !isKeyName(use.key)
          ? 'key name is malformed'
          : problem();
    if (text !== undefined) object(new Refused(use, new Failure('REQUEST_INVALID', text)));
    const identity = this.#options.standing.objection(use.caller);
    if (identity !== undefined) object(new Refused(use, identity));
    if (this.#options.freshness?.isBeyondGrace() === true) object(new Refused(use, staleView()));
    const { failure } = this.#options.audit;
    if (failure !== undefined) throw auditFailure(failure, 'no');
  }

  /** Policy on identity, operation and name. @throws Refused */
  decide(use: Use, object: Objecting = endWith): Decision {
    const decision = this.#ask(use, use.circumstances, this.viewAgeMs);
    if (decision.effect === 'deny') {
      const ifFresh = this.#ifFresh(use, use.circumstances);
      if (ifFresh !== undefined) {
        object(new Refused(use, staleView(), ifFresh));
        return decision;
      }
      const missing = decision.missing?.map((words) => words.slice(0, MAX_MISSING_LENGTH));
      const unsaid = deniedWords(decision.rule, decision.missing);
      object(new Refused(use, denied({ ...decision, missing }), decision, missing && { missing }, unsaid));
    }
    return decision;
  }

  /**
   * Policy, and only then what depends on the key. `wanted`: a version, 0 the active one. Undefined where `object` goes on
   * and nothing is left to look at. @throws Refused
   */
  permit(use: Use, wanted: number): KeyPermitted;
  permit(use: Use, wanted: number, object: Objecting): KeyPermitted | undefined;
  permit(use: Use, wanted: number, object: Objecting = endWith): KeyPermitted | undefined {
    const { catalog, freezes, minDecrypt } = this.#options;
    const { key, operation } = use;
    const decision = this.decide(this.withOnlyAlgorithm(use, wanted), object);
    const isReserved = isReservedKeyName(key);
    const version = isReserved ? undefined : catalog.find(key, wanted, currentName(use.algorithm));
    if (version === undefined) {
      const exists = !isReserved && catalog.versions(key).length > 0;
      if (exists && wanted === 0 && !isOpening(use)) {
        object(new Refused(use, noneInUse(key, catalog), decision));
        return undefined;
      }
      const unsaid = exists ? 'the key has no such version' : 'there is no such key';
      if (exists && isOpening(use)) object(new Refused(use, ciphertextRejected(), decision, {}, unsaid));
      else object(new Refused(use, denied(), { ...decision, rule: '' }, { absent: true }, unsaid));
      return undefined;
    }
    if (freezes.isFrozen('key', key)) object(new Refused(use, keyFrozen(), decision));
    const tooOld = minDecrypt.objection(version);
    if (tooOld !== undefined) object(new Refused(use, tooOld, decision));
    const jose = fittingAlgorithm(use, version, decision, object);
    if (jose === undefined) return undefined;
    const algorithm = isOpening(use) ? use.algorithm : jose;
    const permitted = { ...use, algorithm, decision, version, jose };
    // Bare bytes could be anything: a token for somebody else, a certificate for a competitor.
    if (operation === 'sign' && !this.#takesRaw(permitted))
      object(new Refused(use, denied(), decision, {}, RAW_REFUSED));
    // A signature is verified without a token.
    const outOfReach = operation === 'verify' ? undefined : this.#reach.objection(version, decision);
    if (outOfReach !== undefined) object(new Refused(use, outOfReach, decision));
    return permitted;
  }

  /**
   * The same for a request that may have been made before, and is for the version of an earlier try then. What is durable of it is
   * looked up where its use takes something. @throws Refused
   */
  admit(use: Use, wanted: number): KeyPermitted | Promise<KeyPermitted> {
    const { request } = use.call;
    const permitted = this.permit(use, request?.boundVersion ?? wanted);
    if (request === undefined || request.earlier !== undefined || isPlain(permitted.decision))
      return permitted;
    return this.lookUp(request, permitted).then(() =>
      request.boundVersion === undefined ? permitted : this.permit(use, request.boundVersion),
    );
  }

  /** What is known of earlier tries. @throws Refused */
  async lookUp(request: RequestUse, permitted: KeyPermitted): Promise<void> {
    try {
      await request.lookUp();
    } catch (error) {
      throw error instanceof Failure ? new Refused(permitted, error, permitted.decision) : error;
    }
  }

  /**
   * A caller that names no algorithm means the key's only one, and policy is asked about that. The catalog is looked
   * at only for callers who may know that the key exists.
   */
  withOnlyAlgorithm(use: Use, wanted: number): Use {
    const { catalog, policy } = this.#options;
    if (use.algorithm !== '' || isReservedKeyName(use.key)) return use;
    const { identity } = use.caller;
    if (policy().usableOperations(identity.spiffeId.id, use.key, actsFor(identity)).length === 0) return use;
    const algorithms = catalog.find(use.key, wanted)?.algorithms;
    return algorithms?.length === 1 ? { ...use, algorithm: algorithms[0]! } : use;
  }

  /** A key that a rule of typed signing names signs only what was understood, but where its catalog entry says so. */
  #takesRaw({ key, version }: Permitted): boolean {
    return this.#options.policy().takesRawSigning(key) || version?.rawSigning === true;
  }

  #ask(
    { caller, operation, key, algorithm }: Omit<Use, 'call'>,
    circumstances: Circumstances,
    viewAgeMs?: number,
  ): Decision {
    return this.#options.policy().decide({
      spiffeId: caller.identity.spiffeId.id,
      operation,
      key,
      algorithm: currentName(algorithm),
      circumstances,
      frozenRules: this.frozenRules,
      viewAgeMs,
    });
  }

  /** Of a request that is denied: what would allow it but for `freshness`. Another broker may, so it is no denial to its caller. */
  #ifFresh(use: Use, circumstances: Circumstances): Decision | undefined {
    if (this.#options.freshness === undefined) return undefined;
    const decision = this.#ask(use, circumstances);
    return decision.effect === 'allow' ? decision : undefined;
  }

  get viewAgeMs(): number | undefined {
    return this.#options.freshness?.ageMs();
  }

  /** Whether the view has grown too old for the grace, or for a rule that the use rests on. */
  #isStale(permitted: Permitted, consumed: Consumed): boolean {
    const { freshness, policy } = this.#options;
    if (freshness === undefined) return false;
    if (freshness.isBeyondGrace()) return true;
    const ageMs = freshness.ageMs();
    if (ageMs <= MIN_FRESHNESS_MS) return false;
    const { allowRules } = policy();
    return rulesOf(permitted, consumed).some((rule) => ageMs > (allowRules.get(rule)?.freshnessMs ?? ageMs));
  }

  get frozenRules(): ReadonlySet<string> {
    return this.#options.freezes.rules;
  }

  /**
   * Takes what the decision costs: limits, guards, approvals. Of a plain rule that is nothing, at once and without a
   * promise. `shown`: what people would agree to. @throws Refused
   */
  consume(
    permitted: Permitted,
    shown: () => ContentForApprovers,
    consumption: Consumption = this.#options.consumption,
  ): Consumed | Promise<Consumed> {
    return isPlain(permitted.decision)
      ? new NothingConsumed(permitted.decision.rule, undefined)
      : this.#take(permitted, shown, consumption);
  }

  async #take(
    permitted: Permitted,
    shown: () => ContentForApprovers,
    consumption: Consumption,
  ): Promise<Consumed> {
    const { caller, call, key, operation, algorithm, circumstances, decision, version } = permitted;
    call.trace?.enter('consume');
    const costs: Costs = {
      decision,
      identity: caller.identity,
      key,
      bytes: circumstances.bytes,
      isEmergency: call.isEmergency,
      request: call.request,
      petition: () => ({
        requester: caller.identity.spiffeId.id,
        onBehalfOf: circumstances.attested?.onBehalfOf,
        operation,
        key,
        version: circumstances.version,
        algorithm,
        ...shown(),
        catalogEntry: version === undefined ? '' : catalogEntryOf(version),
      }),
    };
    try {
      for (;;) {
        try {
          return await consumption.take(costs);
        } catch (error) {
          const id = error instanceof Failure ? error.metadata['approval'] : undefined;
          const isOver = call.aborted || performance.now() >= call.answerBy;
          if (!call.waitsForApproval || id === undefined || isOver) throw error;
          await consumption.approved(id, call);
        }
      }
    } catch (error) {
      throw error instanceof Failure ? new Refused(permitted, error, decision) : error;
    }
  }

  /**
   * Whether a permitted use still stands: deadline, log, identity, freezes, the view, the key's state, windows and approval, and policy. Under a
   * policy that has changed meanwhile, its decision. To be called after every wait. `stage`: see `stateObjection`.
   */
  recheck(
    permitted: Permitted,
    consumed: Consumed,
    stage: Parameters<typeof stateObjection>[2] = 'before',
  ): Failure | Decision | undefined {
    const { caller, call, key } = permitted;
    const { audit, catalog, clock, freezes, minDecrypt, policy, standing } = this.#options;
    if (call.aborted) return new Failure('CANCELLED', 'the caller went away');
    if (performance.now() >= call.deadline) return new Failure('DEADLINE_EXCEEDED', 'the deadline passed');
    if (audit.failure !== undefined) return auditFailure(audit.failure, 'no');
    const identity = standing.objection(caller);
    if (identity !== undefined) return identity;
    if (key !== '' && freezes.isFrozen('key', key)) return keyFrozen();
    if (freezes.rules.size > 0 && rulesOf(permitted, consumed).some((rule) => freezes.rules.has(rule)))
      return denied();
    if (this.#isStale(permitted, consumed)) return staleView();
    const state =
      stateObjection(permitted, catalog, stage) ??
      minDecrypt.objection(permitted.version) ??
      minDecrypt.objection(permitted.opened);
    if (state !== undefined) return state;
    const now = clock.now();
    const clockDoubtMs = clock.doubtMs();
    if (policy().hash === permitted.decision.policyHash) {
      const isOpen = consumed.allowance?.isOpenAt(now, clockDoubtMs) ?? true;
      return isOpen ? consumed.approval?.objection() : denied();
    }
    const circumstances = { ...permitted.circumstances, now, clockDoubtMs };
    const decision = this.#ask(permitted, circumstances, this.viewAgeMs);
    if (permitted.stands?.() === false) return denied();
    if (permitted.operation === 'sign' && !this.#takesRaw(permitted)) return denied();
    if (decision.effect === 'allow') return decision;
    return this.#ifFresh(permitted, circumstances) === undefined ? denied() : staleView();
  }

  /**
   * Consumption, a token and the proof of its result: at most two attempts, on different tokens where there are. Every
   * attempt goes into the entry.
   *
   * @param input what the entry says of the content; what is built for a token is named by `GuardedToken.reserve`
   * @param findingIn what is wrong with a result: it is withheld, and its token leaves service
   * @throws Refused when the use cannot be paid; Failure, on record
   */
  perform<T>(
    permitted: Permitted,
    input: DigestedContent | undefined,
    run: Run<T>,
    findingIn?: FindingIn<T>,
    shown: () => ContentForApprovers = nothingToShow,
  ): Promise<Performed<T>> {
    const { request } = permitted.call;
    if (request !== undefined) request.version = permitted.version?.version;
    const begin = (consumed: Consumed): Promise<Performed<T>> => {
      // Of a request that is made again: what no entry tells yet of its earlier tries comes first.
      const attempts = request?.earlier?.attempts ?? [];
      return this.#try({ permitted, consumed, attempts, input }, run, findingIn, shown);
    };
    const costs = this.consume(permitted, shown);
    return costs instanceof Promise ? costs.then(begin) : begin(costs);
  }

  /**
   * Another version of the key seals what was opened before: one use, paid once, with one entry that tells of both.
   *
   * @param sealing throws Refused when there is no way on
   * @throws Failure, on record
   */
  async sealAnew<T>(
    opened: Work,
    sealing: () => KeyPermitted,
    run: (permitted: KeyPermitted) => Run<T>,
    findingIn: FindingIn<T>,
  ): Promise<Performed<T>> {
    let next: KeyPermitted;
    try {
      next = { ...sealing(), decision: opened.permitted.decision };
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      throw await this.failed(opened, withHistory(error.failure, opened.attempts));
    }
    return this.#try({ ...opened, permitted: next }, run(next), findingIn, nothingToShow);
  }

  /** The use that seals what this one opens, under the version that is active now. @throws Refused */
  toSeal(opening: KeyPermitted): KeyPermitted {
    const { catalog } = this.#options;
    const { key, decision } = opening;
    const use = { ...opening, opened: opening.version };
    const version = catalog.find(key, 0);
    if (version === undefined) throw new Refused(use, noneInUse(key, catalog), decision);
    return {
      ...use,
      version,
      jose: fittingAlgorithm({ ...use, algorithm: '' }, version, decision, endWith)!,
    };
  }

  async #try<T>(
    work: Work,
    run: Run<T>,
    findingIn: FindingIn<T> | undefined,
    shown: () => ContentForApprovers,
  ): Promise<Performed<T>> {
    const { keys, log, pool } = this.#options;
    let { permitted, consumed, input: content } = work;
    const attempts: Attempt[] = [...work.attempts];
    const { trace } = permitted.call;
    let except: TokenAdapter | undefined;
    for (let tries = 1; ; tries++) {
      /** Its place at the token is given back as soon as the token has answered. */
      let binding: Binding | undefined;
      let guarded: GuardedToken | undefined;
      /** Undefined until the attempt has begun. */
      let token: TokenAdapter | undefined;
      let started = performance.now();
      try {
        const choice = pool.choose(
          permitted.caller.identity.spiffeId.id,
          permitted.version,
          permitted.call,
          except,
          this.#reach.within(permitted, consumed),
        );
        if (choice instanceof Promise) trace?.enter('queue');
        binding = choice instanceof Promise ? await choice : choice;
        started = performance.now();
        guarded = this.#guarded(binding.token, permitted, consumed);
        // Much can become of a use while it waits: nothing is built or counted for one that no longer stands.
        if (choice instanceof Promise) guarded.look();
        token = binding.token;
        trace?.enter('token', token.name);
        const value = await run(guarded, binding, permitted.call);
        guarded.assertReserved();
        content = guarded.content ?? content;
        pool.release(binding);
        binding = undefined;
        if (findingIn !== undefined) trace?.enter('verify');
        const finding = await findingIn?.(value, token);
        if (finding === undefined) {
          attempts.push(attempt(token, 'ok', started));
          return { value, attempts, permitted, consumed, input: content };
        }
        trace?.leave('MISMATCH');
        this.#quarantine.impose(token, finding);
        attempts.push(attempt(token, 'mismatch', started));
        if (tries > 1) throw new Failure('INTERNAL', 'internal error', { performed: 'yes' });
      } catch (error) {
        content = guarded?.content ?? content;
        if (error instanceof AnotherDecision) {
          // Another policy came into force: it counts what it allows, and is what the entry names. The place is given
          // back first: paying may mean waiting for people, and much can become of a token meanwhile.
          pool.release(binding!, new Failure('BUSY', 'not started'));
          await consumed.settle(performedOf(attempts));
          const anew = { ...permitted, decision: error.decision };
          try {
            const again = this.consume(anew, shown);
            consumed = again instanceof Promise ? await again : again;
            permitted = anew;
          } catch (refused) {
            // An attempt under the policy before may have used the key: that is no refusal like any other.
            if (attempts.length === 0 || !(refused instanceof Refused)) throw refused;
            const work = { permitted, consumed, attempts, input: content };
            throw await this.failed(work, withHistory(refused.failure, attempts));
          }
          tries--;
          continue;
        }
        if (binding !== undefined) pool.release(binding, error);
        trace?.leave(toFailure(error instanceof Refused ? error.failure : error).reason);
        const work = { permitted, consumed, attempts, input: content };
        if (token === undefined || error instanceof Failure || error instanceof Refused) {
          // Whatever stopped it, the key ran: its result is withheld, and nothing that it cost is given back.
          if (guarded?.hasUsedKey === true && attempts.at(-1)?.outcome !== 'mismatch')
            attempts.push(attempt(token!, 'ok', started));
          const failure = error instanceof Refused ? error.failure : toFailure(error);
          throw await this.failed(work, withHistory(failure, attempts));
        }
        attempts.push(attempt(token, 'failed', started, error));
        const isMissing = error instanceof AdapterError && error.reason === 'KEY_MISSING_ON_TOKEN';
        if (isMissing && binding !== undefined && permitted.version !== undefined)
          keys.revoke(binding, permitted.version.id, 'the object is gone');
        if (tries > 1 || !isWorthAnotherAttempt(error) || performance.now() >= permitted.call.deadline) {
          const failure = toFailure(error);
          if (failure.reason === 'INTERNAL')
            log('error', 'an operation failed', { key: permitted.key, error: String(error) });
          throw await this.failed(work, withHistory(failure, attempts));
        }
      }
      except = token;
    }
  }

  /** The token of one attempt: whatever leaves for it is looked at again first, and paid for. */
  #guarded(token: TokenAdapter, permitted: Permitted, consumed: Consumed): GuardedToken {
    return new GuardedToken(
      token,
      (hasUsedKey) => {
        const change = this.recheck(permitted, consumed, hasUsedKey ? 'used' : 'before');
        if (change instanceof Failure) throw change;
        // Once the key has run, what is left to do is the broker's own: to check what came out, or to seal what was opened.
        // That another policy allows the use is all it needs.
        if (change !== undefined && !hasUsedKey && permitted.opened === undefined)
          throw new AnotherDecision(change);
        if (!hasUsedKey && permitted.opened === undefined && this.#options.sinks?.isStoppingKeyUse === true)
          throw new Failure('AUDIT_UNAVAILABLE', 'a mandatory sink of the audit log is behind');
        if (!hasUsedKey) this.#reach.recheck(permitted.version, token);
        if (this.#options.freezes.isFrozen('token', token.name)) {
          throw new AdapterError('TOKEN_UNREACHABLE', 'the token is frozen', {
            performed: hasUsedKey ? 'unknown' : 'no',
          });
        }
      },
      (contentSha256) => consumed.reserve(contentSha256, token.info?.serial ?? ''),
      permitted.version !== undefined,
    );
  }

  /** The entry of a result, durable when this resolves to its leaf index: only then may it be released. @throws Failure */
  async conclude(
    work: Work,
    output: DigestedContent | undefined,
    detail?: EntryDraft['detail'],
  ): Promise<number> {
    const { consumed, permitted, attempts } = work;
    const { audit, generation, consumption, pool } = this.#options;
    const { request } = permitted.call;
    permitted.call.trace?.enter('entry');
    const settled = consumed.settle('yes');
    if (settled !== undefined) await settled;
    try {
      const draft = entryOf(work, generation(), 'yes');
      draft.output = output;
      draft.detail = detail;
      // While others wait for a token, none stands idle for this answer, and more entries are about to come: one write
      // serves them all, and one wake-up of the gateway and of their callers.
      const { leafIndex } = await audit.append(draft, pool.waiting > 0 ? permitted.call.slackMs : 0);
      permitted.call.trace?.recorded(leafIndex);
      consumption.recorded(leafIndex, draft);
      this.used(permitted);
      if (request !== undefined) {
        request.used(consumed.record, attempts, leafIndex);
        request.released = this.released(permitted, leafIndex);
      }
      return leafIndex;
    } catch (error) {
      request?.used(consumed.record, attempts, undefined);
      throw auditFailure(error, 'yes');
    }
  }

  /** Whoever replaces the key is told who uses it. In memory: nothing is waited for. */
  used(permitted: Permitted): void {
    const { caller, key, version } = permitted;
    if (version === undefined) return;
    const { id } = caller.identity.spiffeId;
    this.#options.consumers.used(id, caller, key, version.version, isNamed(permitted));
  }

  /** The entry of a permitted use that did not end well; then what the caller is told. */
  async failed(work: Work, failure: Failure): Promise<Failure> {
    const { performed, reason } = failure;
    const { consumed, permitted, attempts } = work;
    const { audit, generation, consumption } = this.#options;
    const { request, trace } = permitted.call;
    trace?.enter('entry');
    await consumed.settle(performed);
    const draft = { ...entryOf(work, generation(), performed), reason };
    try {
      // What never reached a token is a refusal like any other: a flood of them is counted, not written out.
      if (attempts.length === 0 && performed === 'no') {
        await audit.appendRefusal({ ...draft, decision: DENIALS.has(reason) ? 'deny' : 'allow' });
        trace?.recorded();
      } else {
        const { leafIndex } = await audit.append(draft);
        trace?.recorded(leafIndex);
        if (performed !== 'no') {
          consumption.recorded(leafIndex, draft);
          request?.used(consumed.record, attempts, leafIndex);
        }
      }
    } catch (error) {
      if (performed !== 'no') request?.used(consumed.record, attempts, undefined);
      return auditFailure(error, performed);
    }
    return this.#successors.whenDue(permitted, failure);
  }

  /** For the same request, made again. `leafIndex`: undefined for what leaves no entry. */
  released(permitted: Permitted, leafIndex: number | undefined): Released {
    const { request } = permitted.call;
    const repeats = leafIndex === undefined ? undefined : (request?.earlier?.leafIndex ?? leafIndex);
    return new Release(
      this.#handOut,
      this.#grounds.of(permitted),
      permitted.circumstances,
      request?.id,
      repeats,
    );
  }

  /**
   * The same SPIFFE ID can come back with other evidence, or without a proof. It gets an earlier result only if every rule that
   * holds for the first caller holds for it too: it is not known here which of them was paid for.
   */
  #lesserIdentity(first: Omit<Use, 'call'>, again: Use): Failure | undefined {
    // Whatever the rules ask for: the gateway has seen the request, and could repeat it without its proof.
    if (first.caller.seal !== undefined && again.caller.seal === undefined)
      return denied({ missing: ['a result that was sealed is repeated only sealed'], lacksProof: true });
    const [before, now] = [first, again].map((use) => this.#ask(use, use.circumstances)) as [
      Decision,
      Decision,
    ];
    const holding = ({ effect, rule, alternatives }: Decision): string[] =>
      effect === 'deny' ? [] : (alternatives?.map((one) => JSON.stringify(one.rules ?? one.rule)) ?? [rule]);
    const held = holding(now);
    return holding(before).every((rule) => held.includes(rule)) ? undefined : denied(now);
  }

  /**
   * A result that was released before is handed out once more, to the same workload: as long as it may ask for it, and on
   * record. @throws Failure
   */
  readonly #handOut: HandOut = async ({ before, request, repeats }, caller, call) => {
    const { decision, version } = before;
    const { audit, generation } = this.#options;
    const { evidence, attested, svidIssuedAt, isProven } = identityFacts(caller);
    const circumstances = { ...before.circumstances, evidence, attested, svidIssuedAt, isProven };
    const permitted: Permitted = { ...before, caller, call, circumstances };
    const change =
      this.#lesserIdentity(before, permitted) ??
      this.recheck(permitted, new NothingConsumed(decision.rule, undefined), 'released');
    if (change instanceof Failure) throw await this.refuse(new Refused(permitted, change, decision));
    if (repeats === undefined) return;
    try {
      await audit.append({
        ...subjectOf(permitted, generation(), 'allow'),
        version: version?.version,
        performed: 'no',
        rule: decision.rule,
        policy: decision.policyHash,
        repeats,
        request,
      });
    } catch (error) {
      throw auditFailure(error, 'yes');
    }
  };
}

type FindingIn<T> = (value: T, token: TokenAdapter) => string | undefined | Promise<string | undefined>;

const MAX_MISSING_LENGTH = 200;

const endWith: Objecting = (refused) => {
  throw refused;
};

/** The rules that a use rests on. Where it is not known which alternative was paid for, those of all. */
function rulesOf({ decision }: Permitted, { allowance }: Consumed): string[] {
  const allowances = allowance === undefined ? decision.alternatives : [allowance];
  return (
    allowances?.flatMap(({ rule, rules }) => (rules ? [rules.actor, rules.subject] : rule)) ?? [decision.rule]
  );
}

function keyFrozen(): Failure {
  return new Failure('KEY_UNUSABLE', 'the key is frozen: ask your security team');
}

/** Under a policy that came into force before the key was used: what it decided in place of the one before. */
class AnotherDecision extends Error {
  readonly decision: Decision;
  constructor(decision: Decision) {
    super('another policy came into force');
    this.decision = decision;
  }
}
