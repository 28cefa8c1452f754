/** Entry point of the fetcher process. It has no file access, keys or secrets except `jwks_token_file` tokens. */

import {
  connectToParent,
  dropPermissions,
  dropPrivileges,
  readChildArguments,
} from '../../../../../hsm-adapters/processes/child-side.ts';
import { FetchFrame, type FetchRequest, UNTRUSTED_ROOT } from '../protocol.ts';
import { get } from './get.ts';

dropPrivileges(readChildArguments().user);
dropPermissions(['fs.read']);

const channel = connectToParent({
  keepsNetwork: true,
  frame(type, id, payload) {
    if (type !== FetchFrame.Get) throw new Error(`unexpected frame of type ${type}`);
    get(JSON.parse(payload.toString('utf8')) as FetchRequest).then(
      (body) => channel.send(FetchFrame.Body, id, body),
      // When every address of a host fails, Node's error has a code but no message.
      ({ message, code }: NodeJS.ErrnoException) =>
        channel.send(
          FetchFrame.Failed,
          id,
          Buffer.from(UNTRUSTED_ROOT.get(code) ?? (message || String(code))),
        ),
    );
  },
  closed: () => undefined,
});
