/** Serves the audit log (c2sp.org/tlog-tiles) on the control listener. Each GET is an `Audit.ReadTile` call. */

import type { ServerHttp2Stream } from 'node:http2';
import { status } from '@grpc/grpc-js';
import protobuf from 'protobufjs/minimal.js';
import { METHODS } from '../../../base/methods.ts';
import { logFileHeaders } from '../protocol.ts';
import type { IncomingStream } from './incoming-streams.ts';
import type { Listener } from './listener.ts';
import { type CallContext, type CallHost, UnaryCall } from './open-calls.ts';

const READ_TILE = METHODS.find(({ path }) => path === '/lastmile.v1.Audit/ReadTile')!;
/** Field tags of ReadTileRequest and ReadTileResponse, hard-coded because a gateway loads no .proto file. */
const TAGS = { path: 0x0a, offset: 0x10, maxBytes: 0x18, content: 0x0a, remaining: 0x10 } as const;
/** An entry bundle can reach 16 MiB, which exceeds the frame limit. */
const PART_BYTES = 1 << 20;

const HTTP_STATUS: Readonly<Partial<Record<status, number>>> = {
  [status.INVALID_ARGUMENT]: 404,
  [status.UNAUTHENTICATED]: 403,
  [status.PERMISSION_DENIED]: 403,
  // The entries were pruned.
  [status.FAILED_PRECONDITION]: 410,
  [status.RESOURCE_EXHAUSTED]: 429,
  [status.UNAVAILABLE]: 503,
  [status.DEADLINE_EXCEEDED]: 504,
};

/** @param path relative to `LOG_PREFIX` */
export function serveLogFile(
  host: CallHost,
  listener: Pick<Listener, 'find'>,
  incoming: IncomingStream,
  path: string,
): void {
  const { stream } = incoming;
  // A client reset needs no handling, and 'close' follows it.
  stream.on('error', () => stream.destroy());
  const connection = stream.session && listener.find(stream.session.socket);
  if (connection === undefined) {
    stream.destroy();
    return;
  }
  connection.hasSentRequest = true;
  const context = { connection, method: READ_TILE, incoming, callDeadline: Number.POSITIVE_INFINITY };
  sendFrom(0, path, host, context);
}

/** Makes one call per part, and starts the next only after the client has received this one. */
function sendFrom(offset: number, path: string, host: CallHost, context: CallContext): void {
  const { stream } = context.incoming;
  const end = (): void => call.onCancel();
  const sendMessage = (message: Buffer): void => {
    if (!isOpen(stream)) return;
    const { content, remaining } = decodeResponse(message);
    if (offset === 0) stream.respond(logFileHeaders(path, content.length + remaining, 'private'));
    // A HEAD response ends with its headers.
    if (stream.writableEnded) return;
    if (remaining === 0) stream.end(content);
    else
      stream.write(content, () => {
        if (!isOpen(stream)) return;
        stream.off('close', end);
        end();
        sendFrom(offset + content.length, path, host, context);
      });
  };
  const call = new UnaryCall(
    host,
    { startRead: () => stream.resume(), sendMessage, sendStatus: (given) => sendFailure(stream, given) },
    context,
  );
  stream.once('close', end);
  call.onReceiveMetadata();
  call.onReceiveMessage(encodeRequest(path, offset));
  call.onReceiveHalfClose();
}

function sendFailure(stream: ServerHttp2Stream, { code, details }: { code: status; details: string }): void {
  if (code === status.OK || !isOpen(stream)) return;
  if (stream.headersSent) {
    // Reset the stream, so that a partial file does not look complete.
    stream.destroy(new Error(details));
    return;
  }
  stream.respond({
    ':status': HTTP_STATUS[code] ?? 500,
    'content-type': 'text/plain; charset=utf-8',
    'cache-control': 'no-store',
  });
  if (!stream.writableEnded) stream.end(`${details}\n`);
}

function isOpen(stream: ServerHttp2Stream): boolean {
  return !stream.closed && !stream.destroyed;
}

function encodeRequest(path: string, offset: number): Buffer {
  const writer = protobuf.Writer.create().uint32(TAGS.path).string(path);
  return Buffer.from(
    writer.uint32(TAGS.offset).uint32(offset).uint32(TAGS.maxBytes).uint32(PART_BYTES).finish(),
  );
}

function decodeResponse(message: Buffer): { content: Uint8Array; remaining: number } {
  const reader = protobuf.Reader.create(message);
  let content: Uint8Array = new Uint8Array(0);
  let remaining = 0;
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (tag === TAGS.content) content = reader.bytes();
    else if (tag === TAGS.remaining) remaining = reader.uint32();
    else reader.skipType(tag & 7);
  }
  return { content, remaining };
}
