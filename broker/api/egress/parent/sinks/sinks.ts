/** Manages the audit sinks: their status, the entries that retention must keep, and whether they block key use. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Alarm } from '../../../../common/alarms/alarm.ts';
import { optionalCode } from '../../../../common/optional-code.ts';
import type { SinkConfig } from '../../sink-protocol.ts';
import { describeSink, sinkAlarms } from './sink-alarms.ts';
import type { FeedSources, SinkFeed, SinkStatus } from './sink-feed.ts';

const STEP_MS = 100;
const URGENT_STEP_MS = 20;

/** Must have resolved before a sink is configured. */
export const loadSinkCode = optionalCode('audit sinks', () => import('./sink-feed.ts'));

export class Sinks {
  readonly #sources: FeedSources;
  #feeds: readonly SinkFeed[] = [];
  #mandatory: readonly SinkFeed[] = [];
  #timer: NodeJS.Timeout | undefined;
  /** Undefined during startup, when a sink with no status yet is expected and not logged. */
  #wasStopping: boolean | undefined;
  #isClosed = false;

  constructor(configs: readonly SinkConfig[], sources: FeedSources) {
    this.#sources = sources;
    this.configure(configs);
  }

  /** Sinks are identified by name, so a sink keeps its position when its address or format changes. */
  configure(configs: readonly SinkConfig[]): void {
    const feeds = configs.map((config) => {
      const { SinkFeed } = loadSinkCode.loaded();
      const feed = this.#named(config.name) ?? new SinkFeed(config, this.#sources);
      feed.config = config;
      return feed;
    });
    for (const feed of this.#feeds) if (!feeds.includes(feed)) feed.close();
    this.#feeds = feeds;
    this.#mandatory = feeds.filter(({ config }) => config.isMandatory);
    clearInterval(this.#timer);
    if (feeds.length > 0) this.#timer = setInterval(() => this.#step(), STEP_MS).unref();
  }

  /** Returns reasons to reject a reload. A sink made mandatory before it catches up would stop key use. */
  objections(configs: readonly SinkConfig[]): readonly string[] {
    return configs.flatMap(({ name, isMandatory }) => {
      const now = this.#named(name)?.status();
      if (!isMandatory || now?.isMandatory === true || now?.state === 'ok') return [];
      return [
        `the sink ${name} has not caught up, and would stop key use: apply it without \`mandatory\` first`,
      ];
    });
  }

  /** True if a mandatory sink exceeds its maximum lag. Checked on every key use. */
  get isStoppingKeyUse(): boolean {
    for (const feed of this.#mandatory) if (feed.isOverdue) return true;
    return false;
  }

  /** Describes each mandatory sink that is stopping key use. */
  obstacles(): readonly string[] {
    return this.#mandatory
      .filter((feed) => feed.isOverdue)
      .map((feed) => `the mandatory ${describeSink(feed.status())}`);
  }

  /** Returns the lowest leaf index that any sink still needs, or Infinity if there are no sinks. */
  neededFrom(): number {
    return Math.min(...this.#feeds.map((feed) => feed.nextLeaf));
  }

  status(): readonly SinkStatus[] {
    return this.#feeds.map((feed) => feed.status());
  }

  alarms(): readonly Alarm[] {
    return this.#feeds.flatMap((feed) => sinkAlarms(feed, this.#sources.reader.size));
  }

  /** Used at startup. Resolves when every mandatory sink allows key use or is failing, or after `limitMs`. */
  async settled(limitMs: number): Promise<void> {
    await this.#catchUp((feed) => feed.config.isMandatory && feed.isOverdue, limitMs);
    this.#wasStopping = false;
  }

  /** Used at shutdown. Resolves when every sink has all current entries or is failing, or after `limitMs`. */
  flush(limitMs: number): Promise<void> {
    const { size } = this.#sources.reader;
    return this.#catchUp((feed) => feed.nextLeaf < size, limitMs);
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
    for (const feed of this.#feeds) feed.close();
  }

  async #catchUp(isLate: (feed: SinkFeed) => boolean, limitMs: number): Promise<void> {
    const end = performance.now() + limitMs;
    while (!this.#isClosed && performance.now() < end) {
      const late = this.#feeds.filter((feed) => isLate(feed) && feed.status().state !== 'failing');
      if (late.length === 0) return;
      for (const feed of late) void feed.step(true);
      await sleep(URGENT_STEP_MS);
    }
  }

  #named(name: string): SinkFeed | undefined {
    return this.#feeds.find(({ config }) => config.name === name);
  }

  #step(): void {
    for (const feed of this.#feeds) void feed.step();
    if (this.#wasStopping === undefined || this.isStoppingKeyUse === this.#wasStopping) return;
    this.#wasStopping = !this.#wasStopping;
    if (this.#wasStopping)
      this.#sources.log('error', 'key use is stopped', { why: this.obstacles().join('; ') });
    else this.#sources.log('info', 'sinks no longer stop key use');
  }
}
