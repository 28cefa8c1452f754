/** Runs a verifier program, which parses untrusted evidence without network, file or private key access. */

import {
  connectToParent,
  dropPermissions,
  dropPrivileges,
  readChildArguments,
} from '../../../../hsm-adapters/processes/child-side.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { VerifierFrame } from '../protocol.ts';

/** `appraise` returns the response, or throws a `Failure` to reject the evidence. */
export function serve<Request, Trusted>(
  appraise: (request: Request, trusted: readonly Trusted[]) => unknown,
): void {
  const { user } = readChildArguments();
  let trusted: Trusted[] = [];
  const channel = connectToParent({
    frame(type, id, payload) {
      if (type === VerifierFrame.Forget) trusted = [];
      else if (type === VerifierFrame.Trust) trusted.push(JSON.parse(payload.toString()) as Trusted);
      else if (type === VerifierFrame.Ask) void answer(id, JSON.parse(payload.toString()) as Request);
      else throw new Error(`unexpected frame of type ${type}`);
    },
    closed() {
      // `connectToParent` exits the process, and there is no state to save.
    },
  });
  dropPrivileges(user);
  dropPermissions(['fs.read']);
  channel.send(VerifierFrame.Ready, 0);

  async function answer(id: number, request: Request): Promise<void> {
    const response = await (async () => appraise(request, trusted))().catch(toRejection);
    channel.send(VerifierFrame.Answer, id, Buffer.from(JSON.stringify(response)));
  }
}

function toRejection(error: Error): { readonly reason: string; readonly message: string } {
  if (error instanceof Failure) return { reason: error.reason, message: error.message };
  // One request must not crash the verifier for all others. Omit the error message, which may quote a bearer token.
  process.stderr.write(
    `an appraisal failed with ${error.name} ${/^ +(at .*)/m.exec(error.stack ?? '')?.[1]}\n`,
  );
  return { reason: 'EVIDENCE_UNVERIFIABLE', message: 'the verifier failed while appraising this evidence' };
}
