/** A collector that only keeps what it is sent: decoding while the clock runs would take a processor from the broker. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { type Span, spansIn } from '../../test/integration/traces/collector.ts';

/** Spans leave within a second and a half. */
const LAST_SPANS_MS = 1600;

export class KeptSpans implements AsyncDisposable {
  readonly #bodies: Buffer[][] = [];
  readonly #server = createServer((request, response) => {
    const chunks: Buffer[] = [];
    if (request.url === '/v1/traces') this.#bodies.push(chunks);
    request.on('data', (chunk: Buffer) => chunks.push(chunk)).on('end', () => response.end());
  });

  /** @returns `telemetry.otlp` of lastmile.yaml */
  async listen(): Promise<{ readonly url: string }> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return { url: `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}` };
  }

  /** Waits for the spans of what has been answered, and forgets them. @returns decodes them */
  async take(): Promise<() => Span[]> {
    await pause(LAST_SPANS_MS);
    const bodies = this.#bodies.splice(0);
    return () => bodies.flatMap((chunks) => spansIn(Buffer.concat(chunks)));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#server[Symbol.asyncDispose]();
  }
}
