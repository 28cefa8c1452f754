/** Shows whether a workload or key is frozen, with the command that changes it. */

import { lastmileLine } from '../../base/command-hint.ts';
import { command, notice } from '../../evidence/document/builders.ts';
import type { Block, Stat } from '../../evidence/document/document.ts';
import { formatTime } from '../../evidence/document/format.ts';
import type { Freeze } from '../../evidence/impact/departures.ts';
import { frozenLink } from './impact-links.ts';
import { ifAllowed } from './parts.ts';
import type { ViewRequest } from './view.ts';

/** Returns the active freezes, or undefined if the role cannot read them. An auditor gets them without details. */
export async function activeFreezes({ client }: ViewRequest): Promise<readonly Freeze[] | undefined> {
  const listed = await ifAllowed(client.admin('ListFreezes', {}));
  return listed?.freezes ?? (await ifAllowed(client.audit('GetAccess', {})))?.frozen;
}

/** `related` names other subjects whose freeze also blocks some of its requests, as `KIND SUBJECT`. */
export async function freezeState(
  request: ViewRequest,
  kind: 'workload' | 'key',
  name: string,
  related: readonly string[] = [],
  isScoped = false,
): Promise<{ stat: Stat; notices: Block[]; action: Block; freezes: Freeze[] }> {
  const all = await activeFreezes(request);
  const subjects = new Set([`${kind} ${name}`, ...related]);
  const freezes = all?.filter((one) => subjects.has(`${one.kind} ${one.subject}`)) ?? [];
  const isFrozen = freezes.some((one) => one.kind === kind);
  const [freeze, lift] =
    kind === 'key'
      ? [lastmileLine`freeze key ${name} --reason '…'`, lastmileLine`unfreeze key ${name} --reason '…'`]
      : [
          lastmileLine`freeze workload ${name} --reason '…'`,
          lastmileLine`unfreeze workload ${name} --reason '…'`,
        ];
  const value = isFrozen ? 'Frozen' : freezes.length > 0 ? 'Restricted' : 'Not frozen';
  return {
    stat:
      all === undefined || (isScoped && freezes.length === 0)
        ? { label: 'State', value: 'Unknown', note: 'Your role cannot read every freeze' }
        : { label: 'State', value, tone: freezes.length > 0 ? 'bad' : undefined },
    notices: freezes.map((one) => {
      const { kind, since, by, reason } = one;
      const state = since ? ` has been frozen since ${formatTime(since)} by ${by}: ${reason}` : ' is frozen.';
      return notice('bad', [`The ${kind} `, frozenLink(one), state]);
    }),
    action: isFrozen ? command('Lift the freeze', lift) : command(`Freeze the ${kind}`, freeze),
    freezes,
  };
}
