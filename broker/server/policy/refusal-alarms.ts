/** Raises the alarms for a policy file that is not active, and for a policy that a recovery could not activate. */

import { type CommandLine, lastmileLine } from '../../base/command-hint.ts';
import type { Remedy, Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { AlarmId } from '../../common/alarms/kinds/table.ts';

const CAUSES = {
  'policy-file-invalid': 'is invalid or unreadable',
  'policy-file-needs-approval': 'needs approval',
  'policy-file-differs-from-cluster': 'cannot change it',
  'policy-file-held': 'would undo a later change',
} satisfies Partial<Record<AlarmId, string>>;

export type RefusalCause = keyof typeof CAUSES;

/** Refuses a policy file that may well be valid. */
export class FileRefusal extends Error {
  readonly id: RefusalCause;

  constructor(id: RefusalCause, message: string) {
    super(message);
    this.id = id;
  }
}

interface RefusedFile {
  readonly file: string;
  /** The hash of the file, or empty if it cannot be read. */
  readonly offered: string;
  /** The active policy's hash. */
  readonly active: string;
  readonly isGoverned: boolean;
  /** True in a cluster. */
  readonly isShared: boolean;
  /** True if the file has an earlier policy unchanged. */
  readonly wasActive: boolean;
}

const KEEP = 'the active policy is the right one';
const CHANGE = "the file's policy is the right one";

export function refusalAlarm(id: RefusalCause, refused: RefusedFile): Alarm {
  const what = `the policy file was not applied: the ${refused.isShared ? "cluster's" : 'previous'} policy is active`;
  return alarm(id, {
    about: [refused.file],
    summary: `${what}, and the file ${CAUSES[id]}`,
    remedy: remedyOf(id, refused),
  });
}

function remedyOf(id: RefusalCause, refused: RefusedFile): Remedy {
  const { file } = refused;
  switch (id) {
    case 'policy-file-invalid':
      return [
        {
          command: lastmileLine`policy check --online ${file}`,
          when: 'the change is wanted',
          note: 'list the errors, and correct them',
        },
        ...revert(refused),
      ];
    case 'policy-file-needs-approval':
    case 'policy-file-differs-from-cluster':
      return [...revert(refused), ...apply(refused)];
    case 'policy-file-held':
      return refused.wasActive ? [...revert(refused), ...apply(refused)] : editAgainOrApply(file);
  }
}

function editAgainOrApply(file: string): Remedy {
  return [
    {
      command: lastmileLine`policy show --out ${file}`,
      when: KEEP,
      note: 'run it where the file is edited, and make your edits again',
    },
    { command: lastmileLine`policy apply ${file} --reason '…'`, when: CHANGE },
  ];
}

/** A standalone broker writes an activated policy to the file, and keeps the text that this replaces. */
function revert({ file, offered, active, isShared }: RefusedFile): Remedy {
  const isReadable = offered !== '';
  if (isReadable && !isShared) {
    return [{ command: activation(active), when: KEEP, note: 'replace or dismiss the file' }];
  }
  return [
    { command: lastmileLine`policy show --out ${file}`, when: KEEP, note: "run it on this broker's host" },
    { command: lastmileLine`policy reload`, when: KEEP },
  ];
}

function apply({ offered, isGoverned, isShared }: RefusedFile): Step[] {
  if (!isGoverned && !isShared) return [{ command: activation(offered), when: CHANGE }];
  const staged = lastmileLine`policy activate --hash ${offered} --stage 1,all --reason '…'`;
  return [
    { command: lastmileLine`policy propose --reason '…'`, when: CHANGE },
    {
      command: isShared ? staged : activation(offered),
      when: isGoverned ? 'the proposal is approved' : CHANGE,
    },
  ];
}

function activation(hash: string): CommandLine {
  return lastmileLine`policy activate --hash ${hash} --reason '…'`;
}

export function fallbackAlarm(
  active: string,
  latest: string,
  { isStored, refusesWorkloads }: { readonly isStored: boolean; readonly refusesWorkloads: boolean },
): Alarm {
  const what = `policy: the recovery left ${active} active, which is superseded by ${latest}`;
  const when = 'the later policy is the right one';
  const note = 'find its text and apply it again';
  const useLatest: Step = isStored
    ? { command: activation(latest), when }
    : { page: 'docs/reference/recovery.md#when-the-stored-policy-is-out-of-date', when, note };
  return alarm('policy-superseded', {
    about: [active, latest],
    summary: refusesWorkloads ? `${what}, so every workload is refused` : what,
    remedy: [{ command: activation(active), when: KEEP }, useLatest],
  });
}
