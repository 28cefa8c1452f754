/** Lets the messages of a stream that are ready together leave in one write. */

import { subscribe } from 'node:diagnostics_channel';
import type { OutgoingHttpHeaders } from 'node:http2';
import type { Writable } from 'node:stream';

const paths = new Set<unknown>();

/**
 * For the streams of this method that are opened from now on, by whomever in this process; no other is touched.
 *
 * grpc-js hands HTTP/2 a message only when the one before it has been written: each is a turn of the event loop, a TLS record
 * and a system call, and wakes the gateway. Where Node does not tell of new streams (before 22.17), it stays so.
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
 * A message is called written as soon as the stream's own buffer has it; beyond that buffer's size, only when it is. A write
 * that fails afterwards ends the stream, and grpc-js hears of that.
 */
export function writeAhead(stream: Writable): void {
  const write = stream.write.bind(stream) as (message: Buffer, ...rest: unknown[]) => boolean;
  stream.write = (message: Buffer, ...rest: unknown[]) => {
    const [written] = rest;
    const fits = stream.writable && stream.writableLength + message.length < stream.writableHighWaterMark;
    // Not every writer is grpc-js: a proxy's pipe has no callback, nor has another copy of this module.
    if (!fits || typeof written !== 'function') return write(message, ...rest);
    write(message);
    written();
    return true;
  };
}
