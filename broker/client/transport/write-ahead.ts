/** Coalesces a stream's pending messages into one write. */

import { subscribe } from 'node:diagnostics_channel';
import type { OutgoingHttpHeaders } from 'node:http2';
import type { Writable } from 'node:stream';

const paths = new Set<unknown>();

/**
 * Applies to every later stream of this method in the process. grpc-js otherwise writes one
 * message at a time, each costing an event loop turn, a TLS record, a system call and a gateway wake-up.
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

/** Completes a write once it is buffered, unless the buffer is full. A later failure ends the stream. */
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
