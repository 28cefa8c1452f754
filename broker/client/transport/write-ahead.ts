/** Coalesces a stream's pending messages into one write. */

import { subscribe } from 'node:diagnostics_channel';
import type { OutgoingHttpHeaders } from 'node:http2';
import type { Writable } from 'node:stream';

const paths = new Set<unknown>();

/**
 * Enables write coalescing for every later stream of this method in the process. Other streams are unaffected.
 *
 * grpc-js passes a message to HTTP/2 only after the previous one is written, so each costs an event loop turn, a TLS
 * record, a system call and a gateway wake-up. This has no effect before Node 22.17, which added the diagnostics
 * channel.
 */
export function writeAheadOn(path: string): void {
  if (paths.size === 0) {
    subscribe('http2.client.stream.created', (message) => {
      const { stream, headers } = message as {
        readonly stream: Writable;
        readonly headers: OutgoingHttpHeaders;
      };
      if (paths.has(headers[':path'])) writeAhead(stream);
    });
  }
  paths.add(path);
}

/**
 * Reports a write as complete as soon as the stream has buffered it, unless the buffer is full. If a buffered write
 * fails later, the stream ends and grpc-js sees that.
 */
export function writeAhead(stream: Writable): void {
  const write = stream.write.bind(stream) as (message: Buffer, ...rest: unknown[]) => boolean;
  stream.write = (message: Buffer, ...rest: unknown[]) => {
    const [written] = rest;
    const fits = stream.writable && stream.writableLength + message.length < stream.writableHighWaterMark;
    // Some writers pass no callback, such as a proxy's pipe or another copy of this module.
    if (!fits || typeof written !== 'function') return write(message, ...rest);
    write(message);
    written();
    return true;
  };
}
