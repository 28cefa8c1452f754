/** A real broker in the simulator's deployment, as its operator, approvers and workloads see it. */

import { hash } from 'node:crypto';
import { Deployment } from '../deployment/deployment.ts';
import type { Host } from '../deployment/host.ts';
import { idOf } from '../deployment/policy.ts';
import { jump, sleep, trueTime } from '../deployment/virtual-time.ts';
import type { Outcome } from '../model/outcome.ts';
import { GROUPS, KEYS, type Request, type Result, type Rule } from './rules.ts';
import { APPROVER_KEYS, OWNER, personOf, policyFiles } from './text.ts';

const MINUTE = 60_000;
/** Windows, dates and periods change on the minute. Near it, the clock's uncertainty would blur the judge's answer. */
const MARGIN_MS = 3000;

/** The ways in which a policy becomes active. */
export type Path = 'reload' | 'restart' | 'tenants apply';

export class Broker implements AsyncDisposable {
  readonly #deployment: Deployment;
  readonly #host: Host;
  #active = policyFiles([]);
  /** Those whom some active rule asks. */
  #approvers: string[] = [];
  #requests = 0;

  constructor(trace: (line: string) => void) {
    this.#deployment = new Deployment(trace);
    this.#host = this.#deployment.buildHost(this.#active.whole);
    this.#deployment.hosts = [this.#host];
  }

  async setUp(): Promise<void> {
    await this.#start();
    const lines = [
      'keys create lastmile/log --purpose sign --algorithm Ed25519 --token a',
      ...KEYS.map((key) => `keys create ${key} --purpose sign --algorithm ES256 --raw-signing`),
    ];
    for (const line of lines) {
      const { code, printed } = await this.#command('operator', line);
      if (code !== 0) throw new Error(`${line}: ${printed}`);
    }
    for (const [approver, { privateKey }] of Object.entries(APPROVER_KEYS))
      this.#deployment.write(`${approver}.jwk`, JSON.stringify(privateKey.export({ format: 'jwk' })));
  }

  /** True if the tenant's owner can make this change. */
  changesOnlyTenant(rules: readonly Rule[]): boolean {
    return policyFiles(rules).platform === this.#active.platform;
  }

  /** Returns true if the broker then enforces these rules. */
  async offer(rules: readonly Rule[], path: Path): Promise<boolean> {
    const files = policyFiles(rules);
    if (path === 'tenants apply') {
      await this.#applyAsOwner(files.tenant);
    } else if (path === 'reload') {
      this.#host.write('policy.yaml', files.whole);
      await this.#call('operator', 'Admin.ReloadPolicy', {});
    } else {
      await this.#restartWith(files.whole);
    }
    const { response } = await this.#call('operator', 'Admin.GetPolicy', {});
    const isAccepted = response.content.toString() === files.whole;
    if (isAccepted) {
      this.#active = files;
      this.#approvers = approversOf(rules);
    }
    if (response.content.toString() !== this.#active.whole)
      throw new Error('the broker enforces a third policy');
    if (!isAccepted) this.#host.write('policy.yaml', this.#active.whole);
    return isAccepted;
  }

  /**
   * Sends the request again after each vote, so that it succeeds with the fewest votes that the broker accepts.
   * Returns the result, or the reason of the last refusal.
   */
  async request(
    request: Request,
    pick: (approvers: string[]) => string | undefined,
  ): Promise<Result | string> {
    const send = this.#sender(request);
    const asked = [];
    const votes = [];
    let { response, refusal } = await send();
    while (refusal?.reason === 'APPROVAL_REQUIRED' && refusal.metadata.waits_until === undefined) {
      const approver = pick(this.#approvers.filter((one) => !asked.includes(one)));
      if (approver === undefined) break;
      asked.push(approver);
      const at = trueTime();
      const line = `approvals approve ${refusal.metadata.approval} --jws-key ${approver}.jwk --yes`;
      if ((await this.#command(personOf(approver), line)).code !== 0) continue;
      votes.push({ approver, at });
      ({ response, refusal } = await send());
    }
    if (refusal?.metadata?.waits_until !== undefined) {
      await this.pass(2 * MINUTE);
      ({ response, refusal } = await send());
    }
    const [internalError] = this.#deployment.network.internalErrors;
    if (internalError !== undefined) throw new Error(internalError);
    if (refusal !== undefined) return refusal.reason;
    const at = trueTime();
    const { rule, inputs } = await this.#host.broker.entryAt(response.log.leafIndex);
    return { ...request, at, votes, rule, joined: inputs?.joined ?? [] };
  }

  async pass(ms: number): Promise<void> {
    // A call that spanned the jump would count as a hung module.
    const hsms = Object.values(this.#deployment.hsms);
    do await sleep(3);
    while (hsms.some(({ busyUntil }) => busyUntil + 5 >= performance.now()));
    jump(ms);
    await sleep(1000);
  }

  /** Each request has its own content, so that no approval or guard takes it for an earlier one. */
  #sender({ workload, key, content, claims, isEmergency }: Request): () => Promise<Outcome> {
    const serial = ++this.#requests;
    const message = Buffer.from(`message ${serial}`);
    const fields = {
      message: { message },
      digest: { digest: hash('sha256', message, 'buffer') },
      typed: { claims: Buffer.from(JSON.stringify({ ...claims, serial })), lifetimeSeconds: 300 },
    }[content];
    const emergency = isEmergency && { emergency: true, context: { reason: 'an outage' } };
    const rpc = content === 'typed' ? 'KeyUse.SignJwt' : 'KeyUse.Sign';
    return async () => {
      const sinceMargin = (trueTime() + MARGIN_MS) % MINUTE;
      if (sinceMargin < 2 * MARGIN_MS) await this.pass(2 * MARGIN_MS - sinceMargin);
      const caller = workload.slice(idOf('').length);
      return await this.#call(caller, rpc, { key, algorithm: 'ES256', ...fields, ...emergency });
    };
  }

  /** Every approver agrees to a change that weakens a quorum. */
  async #applyAsOwner(text: string): Promise<void> {
    const apply = () =>
      this.#command(OWNER, `tenants apply ${this.#deployment.write('shop.yaml', text)} --reason drawn`);
    const approval = (await apply()).refusal?.metadata?.approval;
    if (approval === undefined) return;
    for (const approver of this.#approvers)
      await this.#command(
        personOf(approver),
        `approvals approve ${approval} --jws-key ${approver}.jwk --yes`,
      );
    if ((await apply()).refusal?.metadata?.waits_until === undefined) return;
    await this.pass(2 * MINUTE);
    await apply();
  }

  /** If the broker refuses to start with the text, the operator puts the active policy back. */
  async #restartWith(text: string): Promise<void> {
    await this.#host.stop();
    this.#host.write('policy.yaml', text);
    if ((await this.#host.start()) !== undefined) this.#host.write('policy.yaml', this.#active.whole);
    await this.#start();
  }

  async #start(): Promise<void> {
    const refusal = this.#host.broker === undefined ? await this.#host.start() : undefined;
    if (refusal !== undefined) throw refusal;
    await sleep(1600);
  }

  #call(caller: string, rpc: string, request: object): Promise<Outcome> {
    return this.#deployment.network.call(this.#host, caller, rpc, request);
  }

  #command(person: string, line: string) {
    return this.#deployment.network.command(this.#host, person, line.split(' '));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#deployment[Symbol.asyncDispose]();
  }
}

function approversOf(rules: readonly Rule[]): string[] {
  const groups = rules.flatMap(({ quorum }) => quorum?.branches ?? []).flatMap(Object.keys);
  return [...new Set(groups)].flatMap((group) => GROUPS[group]);
}
