/** Turns blocked rotations, destructions and retirements into alarms, one for each cause. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy, Step } from '../../base/remedy.ts';
import { type Alarm, alarm, type Suspect } from '../../common/alarms/alarm.ts';
import { SUSPECTS } from '../../common/alarms/causes.ts';
import type { Blocker } from './blocker.ts';
import { type BlockedTask, remedyOf } from './blocker-remedies.ts';

/** How many tasks of one alarm get their own steps. */
const MAX_ADVISED = 5;

type Group<Task> = readonly [Task, ...Task[]];

interface Wording<Task> {
  /** Describes the tasks that have one cause. */
  readonly summary: (tasks: Group<Task>) => string;
  /** Shows more about the tasks. */
  readonly details?: Step;
}

export function blockerAlarms<Task extends BlockedTask>(
  tasks: readonly Task[],
  now: number,
  { summary, details }: Wording<Task>,
): Alarm[] {
  return [...Map.groupBy(tasks, ({ blocker }) => blocker.id)].flatMap(([id, [first, ...others]]) => {
    if (first === undefined) return [];
    const group: Group<Task> = [first, ...others];
    const remedy = jointRemedy(group, now);
    return alarm(id, {
      about: group.map(({ subject }) => subject).filter((subject) => subject !== ''),
      summary: summary(group),
      remedy: details === undefined ? remedy : [...remedy, details],
      follows: suspectsOf(group),
      member: first.blocker.reportedBy,
    });
  });
}

/** Returns undefined unless every task's blocker names its cause. */
function suspectsOf(tasks: readonly BlockedTask[]): Suspect[] | undefined {
  const suspects = tasks.flatMap(({ blocker }) => suspectOf(blocker) ?? []);
  return suspects.length === tasks.length ? suspects : undefined;
}

function suspectOf(blocker: Blocker): Suspect | undefined {
  switch (blocker.id) {
    case 'key-change-token-draining':
      return SUSPECTS.tokenOut(blocker.token);
    case 'key-change-token-down':
      return SUSPECTS.tokenSick(blocker.token);
    case 'rotation-replica-replaced':
      return SUSPECTS.replicaBroken(blocker.token);
    case 'key-change-token-missing':
      return SUSPECTS.deviceGone(blocker.serial);
    case 'key-change-awaits-member':
      return SUSPECTS.memberDown(blocker.origin);
    default:
      return undefined;
  }
}

function jointRemedy(tasks: Group<BlockedTask>, now: number): Remedy {
  // The alarm lasts until the last of its tasks has continued.
  const untilMs = Math.max(...tasks.map(({ blocker }) => ('untilMs' in blocker ? blocker.untilMs : 0)));
  const remedyFor = (task: BlockedTask): Remedy =>
    remedyOf('untilMs' in task.blocker ? { ...task, blocker: { ...task.blocker, untilMs } } : task, now);
  const [first, ...others] = tasks;
  const steps: [Step, ...Step[]] = [...remedyFor(first)];
  for (const step of others.slice(0, MAX_ADVISED - 1).flatMap(remedyFor)) {
    if (!steps.some((known) => JSON.stringify(known) === JSON.stringify(step))) steps.push(step);
  }
  // A wait that follows the first task's commands must follow those of the others too.
  if (!('untilMs' in steps[0])) steps.sort((a, b) => Number('untilMs' in a) - Number('untilMs' in b));
  if (tasks.length > MAX_ADVISED) {
    steps.push({ command: lastmileLine`status`, note: 'get the steps for the rest' });
  }
  return steps;
}
