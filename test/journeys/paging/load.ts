/**
 * A light load on each member. A service keeps its connection, and sends signatures and MACs under a plain rule, and
 * signatures under a limit, which needs the database. Two jobs connect for each request: with a certificate and with a JWT.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { Member } from '../years/member.ts';
import type { Deployment } from './deployment.ts';

const SERVICE_PAUSE_MS = 300;
const JOB_PAUSE_MS = 1000;

export const signReceipt = (client: LastmileClient) =>
  client.sign({ key: 'orders/receipts', algorithm: 'ES256', message: 'paid' });

const REQUESTS = {
  receipts: signReceipt,
  refunds: (client: LastmileClient) =>
    client.sign({ key: 'orders/refunds', algorithm: 'ES256', message: 'repaid' }),
  links: (client: LastmileClient) =>
    client.mac({ key: 'orders/links', algorithm: 'HS256', message: 'a link' }),
};

/** Connects, signs once and closes. */
export async function runJob(connecting: Promise<LastmileClient>): Promise<void> {
  await using client = await connecting;
  await signReceipt(client);
}

/** Sends one kind of request to one member, again and again. */
export class Caller {
  readonly member: Member;
  readonly name: string;
  sent = 0;
  failed = 0;
  /** The latest error, unless a request has succeeded since. */
  failing: string | undefined;
  readonly #loop: Promise<void>;
  #isStopped = false;

  constructor(member: Member, name: string, request: () => Promise<unknown>, pauseMs = JOB_PAUSE_MS) {
    this.member = member;
    this.name = `${name} at ${member.name}`;
    this.#loop = this.#repeat(request, pauseMs);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await this.#loop;
  }

  async #repeat(request: () => Promise<unknown>, pauseMs: number): Promise<void> {
    while (!this.#isStopped) {
      this.failing = await request().then(() => undefined, String);
      this.sent++;
      if (this.failing !== undefined) this.failed++;
      await sleep(pauseMs);
    }
  }
}

export class Load {
  readonly #callers: Caller[] = [];

  static async start(opened: AsyncDisposableStack, deployment: Deployment): Promise<Load> {
    const load = new Load();
    const add = (caller: Caller) => load.#callers.push(opened.use(caller));
    for (const member of deployment.members) {
      const service = opened.use(await deployment.connect(member, 'orders'));
      for (const [name, request] of Object.entries(REQUESTS)) {
        add(new Caller(member, name, () => request(service), SERVICE_PAUSE_MS));
      }
      const connectJob = await deployment.install(member, 'nightly');
      add(new Caller(member, 'a job with a certificate', () => runJob(connectJob())));
      const jwtJob = async () => deployment.provider.hasJobs && runJob(deployment.connectWithJwt(member));
      add(new Caller(member, 'a job with a JWT', jwtJob));
    }
    return load;
  }

  get failed(): number {
    return this.#callers.reduce((sum, { failed }) => sum + failed, 0);
  }

  get failing(): string[] {
    return this.#callers.flatMap(({ name, failing }) => (failing === undefined ? [] : `${name}: ${failing}`));
  }

  /** Returns a function that lists the callers most of whose requests have failed since, and still do. */
  watch(): () => Caller[] {
    const before = this.#callers.map((caller) => ({ caller, sent: caller.sent, failed: caller.failed }));
    return () =>
      before
        .filter(({ caller, sent, failed }) => 2 * (caller.failed - failed) > caller.sent - sent)
        .map(({ caller }) => caller)
        .filter(({ failing }) => failing !== undefined);
  }
}
