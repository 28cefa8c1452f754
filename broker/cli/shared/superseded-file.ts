/** Describes a policy file that a recovery has found to be superseded. */

import { lastmile } from '../../base/command-hint.ts';

/** Returns a row for `fields`, which is empty unless the file is superseded. */
export function supersededFileField(hash: string | undefined): readonly [string, string] {
  const text = `superseded, so the broker will not apply it: do not edit it until you have started the broker and followed ${lastmile`status`}`;
  return ['policy file', hash === undefined ? '' : text];
}
