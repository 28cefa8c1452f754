/**
 * Asks the other members, through the heartbeats, whether a client has replaced a certificate that is due here.
 * A client that connects rarely, such as an approver, may never bring its new certificate to this member.
 */

import { z } from 'zod';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { ClientCertificates } from '../status/client-certificates.ts';

const REPORT = 'client-certificates';
/** Keeps the heartbeats small. If more clients are due, they take turns. */
const CLIENTS_PER_TURN = 20;
const TURN_MS = 5_000;

const CERTIFICATE = z.object({
  id: z.string(),
  notBefore: z.number(),
  notAfter: z.number(),
  keySha256: z.string().optional(),
});
const REPORTED = z.object({ due: z.array(z.string()), newest: z.array(CERTIFICATE) });
type Report = z.infer<typeof REPORTED>;

type Members = Pick<Cluster, 'report' | 'peers' | 'watch'>;

export class ReplacedCertificates implements Disposable {
  readonly #cluster: Members;
  readonly #clients: ClientCertificates;
  readonly #now: () => number;
  readonly #subscriptions = new DisposableStack();
  #turn: number | undefined;
  #due: string[] = [];

  constructor(cluster: Members, clients: ClientCertificates, now: () => number) {
    this.#cluster = cluster;
    this.#clients = clients;
    this.#now = now;
    this.#subscriptions.use(cluster.report(REPORT, () => this.#report()));
    this.#subscriptions.use(cluster.watch(() => this.#readAnswers()));
  }

  [Symbol.dispose](): void {
    this.#subscriptions.dispose();
  }

  #report(): Report | undefined {
    const due = this.#dueInTurn();
    const asked = new Set(this.#peerReports().flatMap((report) => report.due));
    const newest = [...asked].flatMap((id) => this.#clients.newestOf(id) ?? []);
    if (due.length === 0 && newest.length === 0) return undefined;
    return { due, newest };
  }

  #dueInTurn(): string[] {
    const turn = Math.floor(this.#now() / TURN_MS);
    if (turn === this.#turn) return this.#due;
    const all = this.#clients.unreplaced();
    const turns = Math.max(1, Math.ceil(all.length / CLIENTS_PER_TURN));
    const first = (turn % turns) * CLIENTS_PER_TURN;
    this.#turn = turn;
    this.#due = all.slice(first, first + CLIENTS_PER_TURN);
    return this.#due;
  }

  #readAnswers(): void {
    if (this.#due.length === 0) return;
    for (const { id, ...certificate } of this.#peerReports().flatMap(({ newest }) => newest)) {
      this.#clients.connectedElsewhere(id, certificate);
    }
  }

  #peerReports(): Report[] {
    return this.#cluster
      .peers()
      .filter(({ isLive, reports }) => isLive && reports[REPORT] !== undefined)
      .flatMap(({ reports }) => REPORTED.safeParse(reports[REPORT]).data ?? []);
  }
}
