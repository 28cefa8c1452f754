/** What the courier does beside notices: services, whose methods the broker calls through the pipe. */

import type { FrameChannel } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { CourierFrame } from '../protocol.ts';

/** Returns what JSON can hold. The message of what it throws reaches the operator: it never quotes a secret. */
type Method = (request: never, body: Buffer) => unknown;

/** Made before the courier drops its privileges, so that it can read its files; a trial goes no further. */
export interface CourierService {
  readonly methods: Readonly<Record<string, Method>>;
  /** Privileges are dropped, and the working directory is this process's alone. */
  start?(): void;
  /** The process exits when this resolves. */
  finish?(): Promise<void>;
}

/** Answers one `Call` frame; never rejects. */
export async function answerCall(
  services: readonly CourierService[],
  channel: Pick<FrameChannel, 'send'>,
  id: number,
  payload: Buffer,
): Promise<void> {
  try {
    const end = payload.indexOf('\n');
    const [name, request] = JSON.parse(payload.toString('utf8', 0, end)) as [string, never];
    const method = services.find(({ methods }) => Object.hasOwn(methods, name))?.methods[name];
    if (method === undefined) throw new Error(`the courier is not configured for ${name}`);
    const answer = await method(request, payload.subarray(end + 1));
    channel.send(CourierFrame.Answer, id, Buffer.from(JSON.stringify(answer ?? null)));
  } catch (error) {
    channel.send(
      CourierFrame.CallFailed,
      id,
      Buffer.from(error instanceof Error ? error.message : String(error)),
    );
  }
}
