/** Joins a deployment to its model: whatever an action does through this class, the model sees. */

import { hash } from 'node:crypto';
import { vote } from './actions/votes.ts';
import { Deployment } from './deployment/deployment.ts';
import type { Host } from './deployment/host.ts';
import { type PolicyChoices, policyText } from './deployment/policy.ts';
import { resultOf } from './deployment/results.ts';
import { jump, START, sleep, trueTime } from './deployment/virtual-time.ts';
import { sum } from './model/answers.ts';
import { recordCommand } from './model/commands.ts';
import { awaitedApprovals } from './model/governance.ts';
import { Model } from './model/model.ts';
import { type CommandResult, mayHaveReserved, mayHaveSpent, type Use } from './model/outcome.ts';
import { DATABASE_TROUBLES } from './model/situation.ts';
import { DAY, KEYS, RETENTION_DAYS, SECURITY_TEAM } from './model/terms.ts';

/** Long enough for every member to send a heartbeat, and for the others to read it. */
export const SETTLE_MS = 1600;

const RPCS = {
  sign: 'Sign',
  verify: 'Verify',
  encrypt: 'Encrypt',
  decrypt: 'Decrypt',
  're-encrypt': 'ReEncrypt',
  'generate-data-key': 'GenerateDataKey',
  mac: 'Mac',
  'verify-mac': 'VerifyMac',
  'sign-jwt': 'SignJwt',
  'sign-certificate': 'SignCertificate',
  'sign-ssh-certificate': 'SignSshCertificate',
  'sign-dsse': 'SignDsse',
  random: 'GenerateRandom',
  'claim-key': 'ClaimKey',
};

export interface Request
  extends Pick<Use, 'workload' | 'key' | 'input' | 'content' | 'file' | 'fields' | 'deserves' | 'from'> {
  readonly operation: keyof typeof RPCS;
}

export interface KeyVersion {
  readonly key: string;
  readonly version: number;
  /** `KEY@VERSION`. */
  readonly name: string;
  readonly state: string;
  readonly decryptOnly: boolean;
  readonly minDecryptVersion: number;
  readonly verify: string;
}

/** A backup or disk snapshot, with the model's `order` when it was taken. */
export interface Copy {
  readonly name: string;
  readonly host: Host;
  readonly order: number;
}

interface Backup extends Copy {
  /** Includes the former members whose logs were not recorded yet. */
  readonly members: readonly Host[];
  readonly isOfMember: boolean;
  /** Each `KEY@VERSION` in it. Undefined if the broker was stopped. */
  readonly versions: readonly string[] | undefined;
}

export class World implements AsyncDisposable {
  readonly deployment: Deployment;
  readonly model = new Model(trueTime);
  policy: PolicyChoices = {
    revision: 0,
    hasContractor: true,
    hasCheckout: true,
    hasStampRule: true,
    governs: [],
  };
  /** The last theft, with the reference and `order` of the freeze that answered it. */
  incident: { readonly since: number; readonly reference?: string; readonly order?: number } | undefined;
  /** The policy file as the operators first saved it. */
  savedPolicy = '';
  /** The backup from which the last restore started a new log. */
  restoredFrom: string | undefined;
  backup: Backup | undefined;
  #isListKept = false;
  /** The model's `order` at the last revert, restore or leave. An earlier backup's state does not fit today's log. */
  branchedAt = 0;
  /** The model's `order` when the operator last followed the remedies. */
  repairedAt = 0;
  readonly snapshots = new Map<Host, Copy & { readonly at: number }>();
  /** The former members whose logs are not recorded as final yet. */
  formerMembers: { readonly host: Host; readonly isLost: boolean }[] = [];
  /** The model's `order` at the last heartbeat of each member that a peer has certainly received. */
  readonly heardUntil = new Map<Host, number>();
  readonly #stoppedAt = new Map<Host, number>();
  #names = 0;
  #signingVersions: string | undefined;

  constructor(trace: (line: string) => void) {
    this.deployment = new Deployment(trace);
  }

  uniqueName(prefix: string): string {
    return `${prefix}-${++this.#names}`;
  }

  setHosts(hosts: Host[]): void {
    this.deployment.hosts = hosts;
    this.model.situation.members = hosts.length;
  }

  /** Writes the next revision of the policy, without activating it. */
  revisePolicy(choices: Partial<PolicyChoices>): { text: string; policyHash: string } {
    this.policy = { ...this.policy, ...choices, revision: this.policy.revision + 1 };
    const text = policyText(this.policy);
    const policyHash = `sha256:${hash('sha256', text)}`;
    this.model.policies.set(policyHash, this.policy);
    return { text, policyHash };
  }

  async request(host: Host, request: Request): Promise<Use> {
    const [use] = await this.requestAtOnce([[host, request]]);
    return use;
  }

  /** Records refusals last, because a request that is answered later may have taken what they asked for. */
  async requestAtOnce(requests: readonly (readonly [Host, Request])[]): Promise<Use[]> {
    const answered = await Promise.all(requests.map(([host, request]) => this.#send(host, request)));
    const taken = (use) => Number(mayHaveSpent(use)) + Number(mayHaveReserved(use));
    answered.sort((a, b) => taken(b) - taken(a));
    this.#noteCurrentVersions();
    const uses = answered.map((use) => this.model.used({ ...use, concurrent: answered }));
    this.#noteCurrentVersions();
    return uses;
  }

  /** Rotations go on in the background, so no command tells the model when a version is replaced. */
  #noteCurrentVersions(): void {
    for (const host of this.deployment.running) {
      const current = (key) => host.versions(key).findLast(({ state }) => state === 'active')?.version;
      for (const key of [KEYS.data, KEYS.mac]) this.model.holdings.isStillCurrent(`${key}@${current(key)}`);
      const signing = [KEYS.code, KEYS.jwt].map(current).join();
      if (signing !== this.#signingVersions) this.model.approvals.signingKeyChanged();
      this.#signingVersions = signing;
    }
  }

  /** True if each version that the request may need has a replica on an HSM that is in service, has no accident and shows it to `host`. */
  #hasWorkingHsm(host: Host, { key, operation, input }: Request): boolean {
    const { situation, restrictions } = this.model;
    const works = ({ name }) => {
      if (situation.has('busy-hsm', name) || situation.has('unreachable-hsm', name)) return false;
      if (name === 'b' && situation.hasAny('faulty-hsm', 'replaced-hsm')) return false;
      return restrictions.stateOf(`drain ${name}`) === 'lifted';
    };
    const serials = Object.values(this.deployment.hsms)
      .filter(works)
      .map(({ device }) => device.info.serial);
    if (operation === 'random') return serials.length > 0;
    const isNeeded = ({ version, state }) => {
      if (version === input?.version) return true;
      // These try several versions, or the simulator does not track their input.
      if (operation === 'verify-mac' || key === KEYS.vault)
        return state === 'active' || state === 'deactivated';
      return operation !== 'decrypt' && state === 'active';
    };
    const needed = host.versions(key).filter(isNeeded);
    const isShown = ({ tokenSerial, ckaId }) => serials.includes(tokenSerial) && !host.lostObjects.has(ckaId);
    return needed.every(({ objects }) => objects.some(isShown));
  }

  /** Like `sign-files`, names a list by its digest once any broker has kept it, and sends it whole if this one lacks it. */
  async #sendListed(list: Buffer, call) {
    if (this.#isListKept) {
      const outcome = await call({ manifest: hash('sha256', list, 'buffer') });
      if (outcome.refusal?.reason !== 'REQUEST_INVALID') return outcome;
    }
    const outcome = await call();
    this.#isListKept = outcome.response?.manifestKept === true;
    return outcome;
  }

  async #send(host: Host, request: Request): Promise<Omit<Use, 'order' | 'at' | 'paidAt'>> {
    const { workload, operation, key, input, fields, from } = request;
    const call = (more = {}) =>
      this.deployment.network.call(
        host,
        workload,
        `KeyUse.${RPCS[operation]}`,
        { key, ...fields, ...more },
        from,
      );
    const wasPartitioned = host.isPartitioned;
    let outcome =
      fields.manifest === undefined ? await call() : await this.#sendListed(fields.manifest, call);
    // Only the search for a MAC may stay unfinished.
    if (operation === 'verify-mac' && outcome.response?.versionsUntried)
      outcome = await call({ version: input.version, requestId: undefined });
    if (outcome.response?.valid === false)
      outcome = { refusal: { reason: 'not valid', message: 'it does not verify', performed: 'yes' } };
    const versions = ['KEY_UNUSABLE', 'BUSY'].includes(outcome.refusal?.reason)
      ? await this.versions(host, key)
      : undefined;
    const lacksActiveVersion = versions !== undefined && !hasUsableDefault(versions);
    const showsDestroyedVersion = versions?.some(
      ({ name, state }) => !state.startsWith('destroy') && this.model.holdings.destroyedVersions.has(name),
    );
    const hasWorkingHsm = this.#hasWorkingHsm(host, request);
    const peers = this.deployment.running.filter((other) => other !== host);
    const hasAblePeer = peers.some((peer) => this.#hasWorkingHsm(peer, request));
    const digest = operation === 'sign' ? hash('sha256', fields.message) : '';
    // Only this workload's messages are unique. A drain names a device, and so ends with it.
    const signers = Object.values(this.deployment.hsms).filter(
      (hsm) => workload === 'app' && !hsm.wasReplaced,
    );
    const signedOn = signers.filter(({ signed }) => signed.has(digest)).map(({ name }) => name);
    const result = outcome.response && resultOf(operation, outcome.response);
    return {
      ...request,
      ...outcome,
      host: host.name,
      result,
      signings: sum(
        Object.values(this.deployment.hsms).map(({ signed }) => signed.get(result?.content) ?? 0),
      ),
      lackedDatabase: host.isPartitioned || this.model.situation.hasAny(...DATABASE_TROUBLES),
      entry: await this.#entryOf(host, outcome.response?.log),
      wasCutOff: host.isPartitioned && !wasPartitioned,
      activeVersion: host.versions(key).findLast(({ state }) => state === 'active')?.version,
      lacksActiveVersion,
      showsDestroyedVersion,
      hasWorkingHsm,
      hasAblePeer,
      signedOn,
    };
  }

  /** A response names an entry of the broker that gave it. Returns undefined if that broker has stopped since. */
  async #entryOf(
    host: Host,
    place: { origin: string; leafIndex: number } | undefined,
  ): Promise<Use['entry']> {
    if (place?.origin !== host.origin) return undefined;
    return await host.broker?.entryAt(place.leafIndex);
  }

  /** Runs `lastmile LINE`. If the change needs approval, the operator tries again after each vote. */
  async command(host: Host, line: string, person?: string): Promise<CommandResult> {
    let result = await this.commandOnce(host, line, person);
    for (const approver of SECURITY_TEAM) {
      const ids = awaitedApprovals(result);
      if (ids.length === 0) break;
      for (const id of ids) await vote({ world: this, host }, id, [approver]);
      result = await this.commandOnce(host, line, person);
    }
    return result;
  }

  /** No argument contains a space. */
  async commandOnce(host: Host, line: string, person = 'operator'): Promise<CommandResult> {
    const result = await this.deployment.network.command(host, person, line.split(' '));
    this.#noteCurrentVersions();
    recordCommand(this.model, host.name, person, result);
    return result;
  }

  /** Runs a command that needs a reason, and returns true if it exits 0. */
  async change(host: Host, line: string, person?: string): Promise<boolean> {
    const { code } = await this.command(host, `${line} --reason simulated`, person);
    return code === 0;
  }

  /** Lists the versions that a broker shows, oldest first. */
  async versions(host: Host, key: string): Promise<KeyVersion[]> {
    const { response } = await this.deployment.network.call(host, 'operator', 'Admin.GetKey', { key });
    const versions = (response?.versions ?? []).map(
      ({ version, state, decryptOnly, minDecryptVersion, verify }) => ({
        verify,
        decryptOnly,
        minDecryptVersion,
        key,
        version,
        name: `${key}@${version}`,
        state: state.split(',')[0],
      }),
    );
    for (const { version, state } of versions) {
      if (state === 'destroying' || state === 'destroyed') this.model.holdings.destroyed(key, version);
    }
    return versions.sort((a, b) => a.version - b.version);
  }

  /** Call this when a member loses its state. A database that went back may lack the key versions that it created. */
  loseRecordsOf(host: Host): void {
    const { holdings, situation, verdicts } = this.model;
    const others = this.deployment.running.filter((other) => other !== host);
    if (!situation.hasAny(...DATABASE_TROUBLES) || others.length === 0) return;
    this.branchedAt = ++this.model.order;
    for (const { key, version } of holdings.items) {
      const isKnown = (one) => one.version === version && one.state !== 'pre-activation';
      if (others.some((other) => other.versions(key).some(isKnown))) continue;
      verdicts.excuse('lostRecords');
      holdings.forget(key, version);
    }
  }

  partition(host: Host): void {
    host.isPartitioned = true;
    this.model.situation.begin('partitioned', host.name);
  }

  async stop(host: Host, how: 'stopped' | 'crashed' = 'stopped'): Promise<void> {
    if (host.broker === undefined) return;
    this.model.situation.begin(how, host.name);
    this.#stoppedAt.set(host, trueTime());
    if (how === 'crashed') this.model.crashed(host.name);
    if (how === 'crashed') await host.crash();
    else await host.stop();
  }

  /** Returns the broker's error if it refuses to start. */
  async start(host: Host): Promise<Error | undefined> {
    if (host.broker !== undefined) return undefined;
    const { situation, clocks } = this.model;
    if (host.clockErrorMs !== 0) clocks.wrongStarts++;
    if (trueTime() - this.#stoppedAt.get(host) >= DAY) clocks.unseenAt = ++this.model.order;
    this.model.startedAt.set(host.name, this.model.now());
    const refusal = await host.start();
    if (refusal !== undefined) {
      const isOnlyDown = situation.troubles.every(
        (trouble) => trouble === 'stopped' || trouble === 'crashed',
      );
      if (isOnlyDown) this.model.verdicts.violation('does-not-start', refusal.message);
      situation.begin('stopped', host.name);
      return refusal;
    }
    await sleep(SETTLE_MS);
    situation.end('stopped', host.name);
    situation.end('crashed', host.name);
    return undefined;
  }

  /** Restarts the brokers that exit in order to rejoin their cluster, as systemd would. */
  async restartExcluded(): Promise<void> {
    for (const host of this.deployment.running) {
      if (!this.deployment.excluded.has(host.broker)) continue;
      await this.stop(host);
      await this.start(host);
    }
  }

  /** Lets time pass in a jump. To a broker, this is like a long pause of its process. */
  async pass(ms: number): Promise<void> {
    const { hsms } = this.deployment;
    // A call that spanned the jump would count as a hung module.
    do await sleep(3);
    while (Object.values(hsms).some(({ busyUntil }) => busyUntil + 5 >= performance.now()));
    jump(ms);
    await sleep(SETTLE_MS);
    const { model } = this;
    if (model.situation.isHealthy) {
      for (const heard of this.deployment.running) this.heardUntil.set(heard, model.order);
    }
    if (trueTime() - START > (RETENTION_DAYS - 3) * DAY) model.mayHavePruned = true;
    if (model.situation.troubles.includes('wrong-clock')) this.noteWrongClock();
    const [host] = this.deployment.running;
    if (host === undefined) return;
    for (const key of Object.values(KEYS)) {
      const gone = host.versions(key).filter(({ state }) => state === 'destroying' || state === 'destroyed');
      for (const { version } of gone) model.holdings.destroyed(key, version);
    }
  }

  noteWrongClock(): void {
    const { clocks } = this.model;
    const aheadMs = Math.max(0, ...this.deployment.hosts.map(({ clockErrorMs }) => clockErrorMs));
    clocks.wrongUntil = Math.max(clocks.wrongUntil, trueTime() + aheadMs);
    clocks.unseenAt = ++this.model.order;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.deployment[Symbol.asyncDispose]();
  }
}

function hasUsableDefault(versions): boolean {
  const newest = versions.findLast(({ state }) => state === 'active');
  if (newest === undefined || newest.decryptOnly) return false;
  return newest.version >= newest.minDecryptVersion;
}
