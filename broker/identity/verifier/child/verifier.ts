/** Entry point of the verifier, which parses untrusted evidence without network, file or private key access. */

import {
  connectToParent,
  dropPermissions,
  dropPrivileges,
  readChildArguments,
} from '../../../../hsm-adapters/processes/child-side.ts';
import { type Authority, VerifierFrame, type VerifierRequest, type VerifierResponse } from '../protocol.ts';
import { appraiseJwt } from './appraise-jwt.ts';

const { user } = readChildArguments();
let authorities: Authority[] = [];

const channel = connectToParent({
  frame(type, id, payload) {
    if (type === VerifierFrame.Forget) authorities = [];
    else if (type === VerifierFrame.Trust) authorities.push(JSON.parse(payload.toString()) as Authority);
    else if (type === VerifierFrame.Ask) void answer(id, JSON.parse(payload.toString()) as VerifierRequest);
    else throw new Error(`unexpected frame of type ${type}`);
  },
  closed() {
    // `connectToParent` exits the process, and there is no state to save.
  },
});
dropPrivileges(user);
dropPermissions(['fs.read']);
channel.send(VerifierFrame.Ready, 0);

async function answer(id: number, question: VerifierRequest): Promise<void> {
  const found = await appraiseJwt(question, authorities).catch((error: Error): VerifierResponse => {
    // One JWT must not crash the verifier for all others. Omit the error message, which may quote a bearer token.
    process.stderr.write(
      `an appraisal failed with ${error.name} ${/^ +(at .*)/m.exec(error.stack ?? '')?.[1]}\n`,
    );
    return { reason: 'EVIDENCE_UNVERIFIABLE', message: 'the verifier failed while appraising this evidence' };
  });
  channel.send(VerifierFrame.Answer, id, Buffer.from(JSON.stringify(found)));
}
