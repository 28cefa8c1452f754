/**
 * Asks the other brokers what only they know: what their tokens prove, their connections have seen, and their logs say.
 *
 * Questions and answers travel in heartbeats, which are signed, so that nothing is written into the journal for them. A broker
 * answers once it goes by all that the journal had when it saw the question.
 */

import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import { Failure } from '../../common/errors/failure.ts';
import type { Cluster, Peer } from '../../state/cluster/cluster.ts';
import { until } from './steward.ts';

interface Topic<Q, A> {
  readonly name: string;
  /** Ends "… has not said". */
  readonly words: string;
  readonly question: z.ZodType<Q>;
  readonly answer: z.ZodType<A>;
}

interface Asking {
  /** `listed`: what a broker that is down knows cannot be done without. */
  readonly of: 'listed' | 'live';
  readonly limitMs: number;
  readonly signal?: AbortSignal | undefined;
}

const REPORT = 'keyQuestions';
/** Of one broker at a time: heartbeats stay small. */
const AT_ONCE = 8;

const ANSWER = z.union([z.object({ error: z.string() }), z.object({ value: z.unknown() })]);
const SAID = z.object({
  asks: z.array(z.object({ id: z.string(), topic: z.string(), question: z.unknown() })),
  answers: z.record(z.string(), ANSWER),
});
type Said = z.infer<typeof SAID>;

export class Questions implements Disposable {
  readonly #cluster: Cluster;
  readonly #answerers = new Map<string, (question: unknown, signal: AbortSignal) => Promise<unknown>>();
  readonly #asks = new Set<Said['asks'][number]>();
  /** By the id of the question, for as long as it is asked. */
  readonly #answering = new Map<string, { readonly end: AbortController; answer?: z.infer<typeof ANSWER> }>();
  readonly #read = new WeakMap<object, Said | undefined>();
  readonly #opened = new DisposableStack();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#opened.use(cluster.report(REPORT, () => this.#said()));
    this.#opened.use(cluster.watch(() => this.#hear()));
    cluster.announce();
  }

  answer<Q, A>(topic: Topic<Q, A>, answerer: (question: Q, signal: AbortSignal) => A | Promise<A>): void {
    this.#answerers.set(topic.name, async (question, signal) => {
      await this.#cluster.catchUp();
      return answerer(topic.question.parse(question), signal);
    });
  }

  /**
   * @returns the answers, by origin
   * @throws Failure CONFLICT when one is lacking; STATE_UNAVAILABLE; the reason of `signal`
   */
  async ask<Q, A>(topic: Topic<Q, A>, question: Q, asking: Asking): Promise<ReadonlyMap<string, A>> {
    const cluster = this.#cluster;
    const ask = { id: randomUUID(), topic: topic.name, question };
    const answerOf = (peer: Peer) => this.#saidBy(peer)?.answers[ask.id];
    // One that has no such report yet is starting: it serves nobody, and reads everything before it does.
    const asked = () =>
      cluster.peers().filter((peer) => asking.of === 'listed' || (peer.isLive && this.#saidBy(peer)));
    const isOver = (): boolean => {
      const awaited = asked().filter((peer) => answerOf(peer) === undefined);
      return cluster.obstacle !== undefined || awaited.length === 0 || awaited.some(({ isLive }) => !isLive);
    };
    if (!isOver()) {
      this.#asks.add(ask);
      cluster.announce();
      await until(cluster, isOver, asking.limitMs, asking.signal);
      this.#asks.delete(ask);
      if (this.#asks.size >= AT_ONCE) cluster.announce();
    }
    asking.signal?.throwIfAborted();
    // To a broker that is cut off all others seem silent.
    if (cluster.obstacle !== undefined)
      throw new Failure('STATE_UNAVAILABLE', `the other brokers cannot be asked ${topic.words}`, {
        cause: new Error(cluster.obstacle),
      });
    const down = asked().find((peer) => !peer.isLive && answerOf(peer) === undefined);
    if (down !== undefined)
      throw lacking(topic, down, 'it does not run; start it, or take it out of cluster.members');
    return new Map(asked().map((peer) => [peer.origin, readAnswer(topic, peer, answerOf(peer))]));
  }

  [Symbol.dispose](): void {
    this.#opened.dispose();
    for (const { end } of this.#answering.values()) end.abort();
  }

  #said(): Said {
    const answers = [...this.#answering].flatMap(([id, { answer }]) => (answer ? [[id, answer]] : []));
    return { asks: [...this.#asks].slice(0, AT_ONCE), answers: Object.fromEntries(answers) };
  }

  #saidBy({ reports }: Peer): Said | undefined {
    if (!this.#read.has(reports)) this.#read.set(reports, SAID.safeParse(reports[REPORT]).data);
    return this.#read.get(reports);
  }

  #hear(): void {
    const asks = this.#cluster.peers().flatMap((peer) => (peer.isLive && this.#saidBy(peer)?.asks) || []);
    for (const [id, { end }] of this.#answering) {
      if (asks.some((ask) => ask.id === id)) continue;
      end.abort();
      this.#answering.delete(id);
    }
    for (const { id, topic, question } of asks) {
      const answerer = this.#answerers.get(topic);
      if (answerer === undefined || this.#answering.has(id)) continue;
      const end = new AbortController();
      this.#answering.set(id, { end });
      void answerer(question, end.signal)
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
  if (answer === undefined) throw lacking(topic, peer, 'it does not answer in time');
  if ('error' in answer) throw lacking(topic, peer, answer.error);
  const read = topic.answer.safeParse(answer.value);
  if (!read.success) throw lacking(topic, peer, 'its answer is of another version of Lastmile');
  return read.data;
}

function lacking({ words }: Pick<Topic<unknown, unknown>, 'words'>, { origin }: Peer, why: string): Failure {
  return new Failure('CONFLICT', `broker ${origin} has not said ${words}: ${why}`);
}
