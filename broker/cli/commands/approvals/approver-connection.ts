/** Connects the commands that only approvers may run. The usual advice after a denial, to get a role, would not help. */

import { lastmile } from '../../../base/command-hint.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { causeOf } from '../../../proto/causes.ts';
import { CONTROL } from '../../runner/connections.ts';
import { adviseOn } from '../../shared/failure.ts';
import { brokersId } from './full-id.ts';

export const APPROVER: typeof CONTROL = {
  ...CONTROL,
  open: (context, flags, use, command) =>
    CONTROL.open(context, flags, use, command).catch((error: unknown) => {
      throw isPlainDenial(error) ? adviseOn(error, adviceFor(command.args[0])) : error;
    }),
};

function isPlainDenial(error: unknown): error is LastmileError {
  if (!(error instanceof LastmileError) || error.reason !== 'POLICY_DENIED') return false;
  return causeOf(error) === undefined && error.metadata['signature_fault'] === undefined;
}

function adviceFor(id: string | undefined): string {
  const approvers = 'select an approver with --as, because no role allows this';
  const list = lastmile`approvals list --all`;
  if (id === undefined) return `${approvers}; an auditor lists the requests with ${list}`;
  const entries = lastmile`audit query --approval ${brokersId(id)}`;
  return `${approvers}; an auditor finds the request with ${list}, and its votes and uses with ${entries}`;
}
