/**
 * Queries peer brokers for their local knowledge: self-test results, connected clients and audit log contents.
 *
 * Queries and responses travel in signed heartbeats, so they add nothing to the journal. A broker responds only after
 * it has applied every record that the journal held when it saw the query.
 */

import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import { Failure } from '../../common/errors/failure.ts';
import type { Cluster, Peer } from '../../state/cluster/cluster.ts';
import { publicCauseOf } from '../../state/cluster/obstacle-failures.ts';
import { Blocked } from '../blockers/blocker.ts';
import { waitForCluster } from './leader-tasks.ts';

interface Topic<Q, A> {
  readonly name: string;
  /** Describes the query in error messages. Completes "… has not reported". */
  readonly words: string;
  readonly query: z.ZodType<Q>;
  readonly answer: z.ZodType<A>;
}

interface QueryOptions {
  /** The brokers that must respond. Use `listed` if the result would be wrong without the brokers that are down. */
  readonly of: 'listed' | 'live';
  /** Ignores the brokers with other origins. They still see the query. */
  readonly only?: readonly string[];
  readonly limitMs: number;
  readonly signal?: AbortSignal | undefined;
}

const REPORT = 'keyQuestions';
/** Limit on open queries per broker, which keeps heartbeats small. */
const MAX_OPEN_QUERIES = 8;

const ANSWER = z.union([z.object({ error: z.string() }), z.object({ value: z.unknown() })]);
const PEER_REPORT = z.object({
  asks: z.array(z.object({ id: z.string(), topic: z.string(), question: z.unknown() })),
  answers: z.record(z.string(), ANSWER),
});
type PeerReport = z.infer<typeof PEER_REPORT>;

export class PeerQueries implements Disposable {
  readonly #cluster: Cluster;
  readonly #answerers = new Map<string, (query: unknown, signal: AbortSignal) => Promise<unknown>>();
  readonly #asks = new Set<PeerReport['asks'][number]>();
  /** Keyed by query id. An entry lasts as long as the peer keeps sending the query. */
  readonly #answering = new Map<string, { readonly end: AbortController; answer?: z.infer<typeof ANSWER> }>();
  readonly #read = new WeakMap<object, PeerReport | undefined>();
  readonly #opened = new DisposableStack();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#opened.use(cluster.report(REPORT, () => this.#ownReport()));
    this.#opened.use(cluster.watch(() => this.#respondToPeers()));
    cluster.announce();
  }

  answer<Q, A>(topic: Topic<Q, A>, answerer: (query: Q, signal: AbortSignal) => A | Promise<A>): void {
    this.#answerers.set(topic.name, async (query, signal) => {
      await this.#cluster.catchUp();
      return answerer(topic.query.parse(query), signal);
    });
  }

  /** Returns the responses by origin. @throws Failure CONFLICT if one is missing; STATE_UNAVAILABLE; the abort reason */
  async query<Q, A>(
    topic: Topic<Q, A>,
    query: Q,
    queryOptions: QueryOptions,
  ): Promise<ReadonlyMap<string, A>> {
    const cluster = this.#cluster;
    const ask = { id: randomUUID(), topic: topic.name, question: query };
    const answerOf = (peer: Peer) => this.#reportOf(peer)?.answers[ask.id];
    // Skip a live peer that has no report yet. It is still starting, and catches up before it serves requests.
    const asked = () =>
      cluster
        .peers()
        .filter(({ origin }) => queryOptions.only?.includes(origin) ?? true)
        .filter((peer) => queryOptions.of === 'listed' || (peer.isLive && this.#reportOf(peer)));
    const isOver = (): boolean => {
      const awaited = asked().filter((peer) => answerOf(peer) === undefined);
      return (
        cluster.writeBlockedReason !== undefined ||
        awaited.length === 0 ||
        awaited.some(({ isLive }) => !isLive)
      );
    };
    if (!isOver()) {
      this.#asks.add(ask);
      cluster.announce();
      await waitForCluster(cluster, isOver, queryOptions.limitMs, queryOptions.signal);
      this.#asks.delete(ask);
      if (this.#asks.size >= MAX_OPEN_QUERIES) cluster.announce();
    }
    queryOptions.signal?.throwIfAborted();
    // Check our own database connection first: without it, every peer appears to be down.
    const { obstacle } = cluster;
    if (obstacle !== undefined) {
      throw new Failure('STATE_UNAVAILABLE', `cannot ask the other brokers ${topic.words}`, {
        because: publicCauseOf(obstacle),
        cause: new Error(obstacle.message),
      });
    }
    const down = asked().find((peer) => !peer.isLive && answerOf(peer) === undefined);
    if (down !== undefined) {
      throw missingResponse(
        topic,
        down,
        'it is not running',
        '; start it, or see docs/runbooks/broker-lost.md if it is lost',
      );
    }
    return new Map(asked().map((peer) => [peer.origin, readAnswer(topic, peer, answerOf(peer))]));
  }

  [Symbol.dispose](): void {
    this.#opened.dispose();
    for (const { end } of this.#answering.values()) end.abort();
  }

  #ownReport(): PeerReport {
    const answers = [...this.#answering].flatMap(([id, { answer }]) => (answer ? [[id, answer]] : []));
    return { asks: [...this.#asks].slice(0, MAX_OPEN_QUERIES), answers: Object.fromEntries(answers) };
  }

  #reportOf({ reports }: Peer): PeerReport | undefined {
    if (!this.#read.has(reports)) this.#read.set(reports, PEER_REPORT.safeParse(reports[REPORT]).data);
    return this.#read.get(reports);
  }

  #respondToPeers(): void {
    const asks = this.#cluster.peers().flatMap((peer) => (peer.isLive && this.#reportOf(peer)?.asks) || []);
    for (const [id, { end }] of this.#answering) {
      if (asks.some((ask) => ask.id === id)) continue;
      end.abort();
      this.#answering.delete(id);
    }
    for (const { id, topic, question: query } of asks) {
      const answerer = this.#answerers.get(topic);
      if (answerer === undefined || this.#answering.has(id)) continue;
      const end = new AbortController();
      this.#answering.set(id, { end });
      void answerer(query, end.signal)
        .then(
          (value) => ({ value }),
          (error: unknown) => ({ error: String(error).slice(0, 256) }),
        )
        .then((answer) => {
          if (end.signal.aborted) return;
          this.#answering.set(id, { end, answer });
          this.#cluster.announce();
        });
    }
  }
}

function readAnswer<A>(topic: Topic<unknown, A>, peer: Peer, answer: z.infer<typeof ANSWER> | undefined): A {
  if (answer === undefined) throw missingResponse(topic, peer, 'it did not respond in time');
  if ('error' in answer) throw missingResponse(topic, peer, answer.error);
  const read = topic.answer.safeParse(answer.value);
  if (!read.success) throw missingResponse(topic, peer, 'its response is from another version of Lastmile');
  return read.data;
}

function missingResponse(
  { words }: Pick<Topic<unknown, unknown>, 'words'>,
  { origin }: Peer,
  why: string,
  advice = '',
): Failure {
  const fact = `broker ${origin} has not reported ${words}: ${why}`;
  return new Blocked({ id: 'key-change-awaits-member', fact, advice, origin });
}
