/**
 * The whole log as static files (c2sp.org/tlog-tiles) on the control listener. A GET becomes a call of `Audit.ReadTile`, so
 * that roles, scopes, bounds and the record of each look are those of that method.
 */

import type { ServerHttp2Stream } from 'node:http2';
import { status } from '@grpc/grpc-js';
import protobuf from 'protobufjs/minimal.js';
import { METHODS } from '../../proto/methods.ts';
import { logFileHeaders } from '../protocol.ts';
import type { Arrival } from './arrivals.ts';
import type { Listener } from './listener.ts';
import { type Desk, UnaryCall, type UnaryTransport } from './open-calls.ts';

const READ_TILE = METHODS.find(({ path }) => path === '/lastmile.v1.Audit/ReadTile')!;
/** Field 1, length-delimited: all there is in the method's request and in its response. */
const TAG = 0x0a;

const HTTP_STATUS: Readonly<Partial<Record<status, number>>> = {
  [status.INVALID_ARGUMENT]: 404,
  [status.UNAUTHENTICATED]: 403,
  [status.PERMISSION_DENIED]: 403,
  // Entries that retention has pruned.
  [status.FAILED_PRECONDITION]: 410,
  [status.RESOURCE_EXHAUSTED]: 429,
  [status.UNAVAILABLE]: 503,
  [status.DEADLINE_EXCEEDED]: 504,
};

/** @param path below `LOG_PREFIX` */
export function serveLogFile(
  desk: Desk,
  listener: Pick<Listener, 'find'>,
  arrival: Arrival,
  path: string,
): void {
  const { stream } = arrival;
  // A reset is the client's business, and 'close' follows it.
  stream.on('error', () => stream.destroy());
  const connection = stream.session && listener.find(stream.session.socket);
  if (connection === undefined) {
    stream.destroy();
    return;
  }
  connection.hasSpoken = true;
  const context = { connection, method: READ_TILE, arrival, callDeadline: Number.POSITIVE_INFINITY };
  const call = new UnaryCall(desk, overHttp(stream, path), context);
  stream.once('close', () => call.onCancel());
  call.onReceiveMetadata();
  call.onReceiveMessage(Buffer.from(protobuf.Writer.create().uint32(TAG).string(path).finish()));
  call.onReceiveHalfClose();
}

function overHttp(stream: ServerHttp2Stream, path: string): UnaryTransport {
  const respond = (headers: object, body: Uint8Array | string): void => {
    if (stream.closed || stream.destroyed || stream.headersSent) return;
    stream.respond({ ...headers });
    // The answer to HEAD has ended with its headers.
    if (!stream.writableEnded) stream.end(body);
  };
  return {
    startRead: () => stream.resume(),
    sendMessage: (message: Buffer) => {
      const content = message.length === 0 ? message : protobuf.Reader.create(message).skip(1).bytes();
      respond(logFileHeaders(path, content.length, 'private'), content);
    },
    sendStatus: ({ code, details }) =>
      respond(
        {
          ':status': HTTP_STATUS[code] ?? 500,
          'content-type': 'text/plain; charset=utf-8',
          'cache-control': 'no-store',
        },
        `${details}\n`,
      ),
  };
}
