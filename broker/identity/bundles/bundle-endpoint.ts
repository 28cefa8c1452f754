/** Polls one trust domain's bundle endpoint (SPIFFE_Federation.md, section 5) and caches the bundle in a file. */

import { existsSync } from 'node:fs';
import { mkdir, readFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { decodeText } from '../../base/decode.ts';
import { backoffMs } from '../../common/backoff.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import type { Egress } from '../../common/http/proxy.ts';
import {
  authoritiesOf,
  type BundleSummary,
  checkSequence,
  restrictToSummary,
  summaryOf,
} from './bundle-rollback.ts';
import type { Fetch } from './fetcher/protocol.ts';
import { checkSize, readSpiffeBundle, type SpiffeBundle } from './spiffe-bundle.ts';

interface EndpointOptions {
  readonly url: string;
  readonly spiffeId: string | undefined;
  readonly egress?: Egress | undefined;
  /** Returns the current PEM roots for verifying the server, or undefined to use the public roots. */
  readonly ca: () => string | undefined;
  /** The bootstrap bundle, used until a fetch succeeds. */
  readonly first: SpiffeBundle;
  /** Caches the latest bundle across restarts, because `first` may be long out of date by then. */
  readonly file: string;
  readonly fetch: Fetch;
  /** Called when `bundle` or `problem` may have changed. */
  readonly changed: () => void;
}

const LIMITS = { maxBytes: 1 << 20, timeoutMs: 5_000 };
const REFRESH_MS = { least: 30_000, withoutHint: 300_000, most: 3_600_000 };
const FIRST_RETRY_MS = 2_000;
/** Minimum interval between fetches triggered by JWT-SVIDs with an unknown key. */
const MISS_PAUSE_MS = 10_000;

export class BundleEndpoint {
  bundle: SpiffeBundle;
  /** The error from the last fetch, or empty if it succeeded. A failed fetch keeps the current `bundle`. */
  problem = '';
  /** Summary of the newest known bundle, either fetched by this process or read from the audit log. */
  latest: BundleSummary | undefined;
  readonly #options: EndpointOptions;
  /** The bundle that was active before the first fetch. */
  #startupBundle: SpiffeBundle;
  #cachedText = '';
  #failures = 0;
  #running: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;
  #missPause: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(options: EndpointOptions) {
    this.#options = options;
    this.bundle = options.first;
    this.#startupBundle = options.first;
  }

  get file(): string {
    return this.#options.file;
  }

  /** Loads the cached bundle, if any. @throws Error if the cache file is unusable */
  async recall(): Promise<void> {
    if (!existsSync(this.file)) return;
    this.#cachedText = await readFile(this.file, 'utf8');
    this.bundle = readSpiffeBundle(this.bundle.trustDomain, this.#cachedText);
    this.#startupBundle = this.bundle;
  }

  /** True if the startup bundle has a lower sequence number than the audited one, or a since-removed authority. */
  isBehind({ sequence = -1n, authorities }: BundleSummary): boolean {
    return (
      (this.#startupBundle.sequence ?? -1n) < sequence ||
      authoritiesOf(this.#startupBundle).some((one) => !authorities.includes(one))
    );
  }

  /**
   * Reverts to the startup bundle, minus any authority missing from the current or audited bundle. The next fetch must
   * be a valid successor of `recorded`.
   */
  revertToAudited(recorded: BundleSummary = summaryOf(this.#startupBundle)): void {
    this.bundle = restrictToSummary(restrictToSummary(this.#startupBundle, summaryOf(this.bundle)), recorded);
    this.latest = recorded;
  }

  /** Starts a fetch unless one is running, then schedules periodic refreshes. Never rejects. */
  refresh(): Promise<void> {
    clearTimeout(this.#timer);
    this.#running ??= this.#fetch().then(
      () => this.#finishFetch(''),
      (error: Error) => this.#finishFetch(error.message || 'the fetch failed'),
    );
    return this.#running;
  }

  /** Refreshes after a JWT-SVID matched no known key. Only the request that triggers the fetch waits for it. */
  async missed(): Promise<void> {
    if (this.#missPause !== undefined) return;
    this.#missPause = setTimeout(() => {
      this.#missPause = undefined;
    }, MISS_PAUSE_MS).unref();
    await this.refresh();
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  async #fetch(): Promise<void> {
    const { url, spiffeId, egress, ca, fetch, changed } = this.#options;
    const roots = ca();
    const text = decodeText(await fetch(url, { ...LIMITS, spiffeId, egress, ca: roots }), 'the bundle');
    if (this.#isClosed) return;
    // The root that verified the server may have been removed during the fetch.
    if (ca() !== roots) return await this.#fetch();
    const next = checkSize(readSpiffeBundle(this.bundle.trustDomain, text));
    checkSequence(this.latest ?? summaryOf(this.bundle), next);
    // Apply the bundle before writing it, so that a full disk cannot keep a removed root trusted.
    this.bundle = next;
    this.latest = summaryOf(next);
    changed();
    if (text === this.#cachedText) return;
    await mkdir(dirname(this.file), { recursive: true, mode: 0o700 });
    await replaceFile(this.file, text);
    this.#cachedText = text;
  }

  #finishFetch(problem: string): void {
    this.#running = undefined;
    if (this.#isClosed) return;
    this.problem = problem;
    this.#failures = problem === '' ? 0 : this.#failures + 1;
    const { least, withoutHint, most } = REFRESH_MS;
    const hinted = Math.max(least, this.bundle.refreshHintMs ?? withoutHint);
    const backoff = { firstMs: FIRST_RETRY_MS, longestMs: withoutHint };
    const retry = problem === '' ? most : backoffMs(backoff, this.#failures - 1);
    this.#timer = setTimeout(() => void this.refresh(), Math.min(hinted, retry)).unref();
    this.#options.changed();
  }
}
