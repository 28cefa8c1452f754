/**
 * An OTLP collector that stores request bodies undecoded, because decoding during a run would take CPU from the broker.
 */

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { type Span, spansIn } from '../../test/integration/traces/collector.ts';

/** The broker exports spans within 1.5 seconds. */
const LAST_SPANS_MS = 1600;

export class KeptSpans implements AsyncDisposable {
  readonly #bodies: Buffer[][] = [];
  readonly #server = createServer((request, response) => {
    const chunks: Buffer[] = [];
    if (request.url === '/v1/traces') this.#bodies.push(chunks);
    request.on('data', (chunk: Buffer) => chunks.push(chunk)).on('end', () => response.end());
  });

  /** @returns the value for `telemetry.otlp` in lastmile.yaml */
  async listen(): Promise<{ readonly url: string }> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return { url: `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}` };
  }

  /**
   * Waits for the spans of completed requests and removes them from the collector.
   * @returns a function that decodes them
   */
  async take(): Promise<() => Span[]> {
    await pause(LAST_SPANS_MS);
    const bodies = this.#bodies.splice(0);
    return () => bodies.flatMap((chunks) => spansIn(Buffer.concat(chunks)));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#server[Symbol.asyncDispose]();
  }
}
