/** Answers clients whose name for the server makes HTTP/2 reset their calls without a reason. */

import type { TLSSocket } from 'node:tls';
import { MISNAMED } from './local-failures.ts';

/**
 * Clients that call the server by a name that HTTP/2 does not take for an `:authority`, such as its SPIFFE ID.
 *
 * gRPC sends the name that TLS was given with every call, and Node's HTTP/2 resets such a call before anybody sees it, with
 * PROTOCOL_ERROR and no reason. The name is known from the handshake, so a connection that can only fail is answered here:
 * every call with the one status that says what to change. Of what the client sends, the heads of frames are read.
 */
export function isMisnamed(socket: Pick<TLSSocket, 'getX509Certificate'>): boolean {
  // The type leaves it out.
  const { servername } = socket as { readonly servername?: unknown };
  // grpc-go takes what follows a colon for a port: of `spiffe://…` the scheme is left, unless a host has that very name.
  if (servername === 'spiffe') return socket.getX509Certificate()?.checkHost(servername) === undefined;
  // RFC 3986, section 3.2, without what only user information may hold.
  return typeof servername === 'string' && !/^[\w.~!$&'()*+,;=:[\]%-]*$/.test(servername);
}

const PREFACE_BYTES = 24;
const HEAD_BYTES = 9;
const PING_BYTES = 8;
const Frame = { headers: 1, resetStream: 3, settings: 4, ping: 6 } as const;
const ACK = 1;
const END_STREAM_AND_HEADERS = 5;
/** A client that asks on and does not read what it is told. */
const MAX_UNREAD_BYTES = 64 * 1024;

export function answerMisnamed(socket: TLSSocket): void {
  const headers = trailersOnly();
  let head = Buffer.alloc(0);
  let skip = PREFACE_BYTES;
  const send = (type: number, flags: number, stream: number, payload: Buffer): void => {
    const made = Buffer.alloc(HEAD_BYTES);
    made.writeUIntBE(payload.length, 0, 3);
    made.writeUInt8(type, 3);
    made.writeUInt8(flags, 4);
    made.writeUInt32BE(stream, 5);
    socket.write(Buffer.concat([made, payload]));
  };
  send(Frame.settings, 0, 0, Buffer.alloc(0));
  socket.on('data', (chunk: Buffer) => {
    let rest = chunk;
    while (rest.length > 0) {
      const skipped = Math.min(skip, rest.length);
      skip -= skipped;
      rest = rest.subarray(skipped);
      // A ping is answered with what it holds, so its head stays until that is there.
      const wanted = head[3] === Frame.ping ? HEAD_BYTES + PING_BYTES : HEAD_BYTES;
      const taken = rest.subarray(0, wanted - head.length);
      head = Buffer.concat([head, taken]);
      rest = rest.subarray(taken.length);
      if (head.length < wanted) continue;
      const [length, type, flags] = [head.readUIntBE(0, 3), head[3], head[4]! & ACK];
      if (type === Frame.ping && head.length === HEAD_BYTES) {
        if (length === PING_BYTES) continue;
        socket.destroy();
        return;
      }
      if (type === Frame.ping && flags === 0) send(Frame.ping, ACK, 0, head.subarray(HEAD_BYTES));
      if (type === Frame.settings && flags === 0) send(Frame.settings, ACK, 0, Buffer.alloc(0));
      if (type === Frame.headers) {
        const stream = head.readUInt32BE(5);
        send(Frame.headers, END_STREAM_AND_HEADERS, stream, headers);
        // NO_ERROR: what is left of the request is not wanted.
        send(Frame.resetStream, 0, stream, Buffer.alloc(4));
      }
      skip = length - (head.length - HEAD_BYTES);
      head = Buffer.alloc(0);
      if (socket.writableLength > MAX_UNREAD_BYTES) socket.destroy();
    }
  });
}

/** An answer that is nothing but a status, in HPACK without a table (RFC 7541, section 6.2.2). */
function trailersOnly(): Buffer {
  const details = MISNAMED.metadata.get('grpc-status-details-bin')[0] as Buffer;
  const fields = {
    'content-type': 'application/grpc',
    'grpc-status': String(MISNAMED.code),
    'grpc-message': MISNAMED.details,
    'grpc-status-details-bin': details.toString('base64'),
  };
  const status200 = Buffer.from([0x88]);
  return Buffer.concat([
    status200,
    ...Object.entries(fields).map(([name, value]) =>
      Buffer.concat([Buffer.from([0]), text(name), text(value)]),
    ),
  ]);
}

/** Its length in a prefix of seven bits, then the bytes as they are. */
function text(value: string): Buffer {
  const bytes: number[] = [];
  let left = value.length;
  if (left >= 0x7f) {
    bytes.push(0x7f);
    for (left -= 0x7f; left >= 0x80; left >>= 7) bytes.push(0x80 | (left & 0x7f));
  }
  return Buffer.concat([Buffer.from([...bytes, left]), Buffer.from(value, 'latin1')]);
}
