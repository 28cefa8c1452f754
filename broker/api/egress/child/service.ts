/** Defines the egress process's services other than notifications, whose methods the broker calls over the pipe. */

import type { FrameChannel } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { EgressFrame } from '../protocol.ts';

/** Returns a JSON-serialisable value. Error messages reach the operator, so they must never contain a secret. */
type Method = (request: never, body: Buffer) => unknown;

/** Created before the process drops privileges, so that it can read its files. A dry run stops after creating it. */
export interface EgressService {
  readonly methods: Readonly<Record<string, Method>>;
  /** Called once privileges are dropped and this process has exclusive use of the working directory. */
  start?(): void;
  /** The process exits when this resolves. */
  finish?(): Promise<void>;
}

/** Handles one `Call` frame. Never rejects. */
export async function handleServiceCall(
  services: readonly EgressService[],
  channel: Pick<FrameChannel, 'send'>,
  id: number,
  payload: Buffer,
): Promise<void> {
  try {
    const end = payload.indexOf('\n');
    const [name, request] = JSON.parse(payload.toString('utf8', 0, end)) as [string, never];
    const method = services.find(({ methods }) => Object.hasOwn(methods, name))?.methods[name];
    if (method === undefined) throw new Error(`the egress process is not configured for ${name}`);
    const answer = await method(request, payload.subarray(end + 1));
    channel.send(EgressFrame.Answer, id, Buffer.from(JSON.stringify(answer ?? null)));
  } catch (error) {
    channel.send(
      EgressFrame.CallFailed,
      id,
      Buffer.from(error instanceof Error ? error.message : String(error)),
    );
  }
}
