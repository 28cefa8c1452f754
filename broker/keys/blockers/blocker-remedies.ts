/** Gives the remedy for each cause that blocks a rotation, a destruction or a retirement. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy, Step } from '../../base/remedy.ts';
import type { Blocker } from './blocker.ts';

export interface BlockedTask {
  /** The key, or `key@version` for a destruction. Empty if the leader's note names none. */
  readonly subject: string;
  readonly blocker: Blocker;
  /** Further steps that depend on the task instead of its blocker, such as cancelling it. */
  readonly steps?: readonly Step[];
}

/** Covers the longest polling interval of the three kinds of task, the attempt itself, and the leader's heartbeat. */
const RETRY_MS = 75_000;

const WRONG_CLOCK: Step = {
  page: 'docs/runbooks/wrong-clock.md',
  note: 'compare the clocks, and repair the wrong one',
};

export function remedyOf({ subject, blocker, steps = [] }: BlockedTask, now: number): Remedy {
  const retry = {
    untilMs: Math.ceil(now) + RETRY_MS,
    when: 'the cause has ended',
    note: 'let the broker retry',
  };
  return [...stepsFor(blocker, subject, retry), ...steps];
}

function stepsFor(blocker: Blocker, key: string, retry: Step): Remedy {
  const rollBack: Step = { command: lastmileLine`keys rotation roll-back ${key} --reason '…'` };
  const giveUp: Step = { ...rollBack, when: 'the rotation is no longer wanted' };
  const rotate: Step = { command: lastmileLine`keys rotate ${key} --reason '…'` };
  switch (blocker.id) {
    case 'key-change-frozen':
      return [unfreeze(blocker), retry];
    case 'key-change-token-draining':
      return [
        {
          command: lastmileLine`tokens undrain ${blocker.token} --reason '…'`,
          when: 'the maintenance is finished',
        },
        retry,
      ];
    case 'key-change-token-down':
      return tokenRepair(blocker.token, retry);
    case 'key-change-token-missing':
      return [
        {
          setting: 'tokens',
          note: `add the token with serial ${blocker.serial} again`,
          when: 'the device still exists',
        },
        {
          command: lastmileLine`keys take-off ${blocker.serial} --reason '…'`,
          when: 'the device is permanently gone',
        },
        retry,
      ];
    case 'key-change-postponed':
      return [acceptClock(blocker.leader), retry, waitFor(blocker)];
    case 'key-change-clock-uncertain':
      return [WRONG_CLOCK, retry];
    case 'key-change-awaits-member':
      return [
        {
          page: 'docs/runbooks/alerts.md#a-key-change-waits-for-the-cluster',
          note: `start or repair ${blocker.origin}`,
        },
        { page: 'docs/runbooks/broker-lost.md', when: 'the member is permanently gone' },
        retry,
      ];
    case 'key-change-awaits-cluster':
      return [
        {
          page: 'docs/runbooks/alerts.md#a-key-change-waits-for-the-cluster',
          note: "end the cluster's alarms",
        },
        retry,
      ];
    case 'key-change-awaits-final-log':
      return [
        {
          command: lastmileLine`cluster final-log DIR --reason '…'`,
          when: "DIR has a copy of the former member's audit log",
        },
        {
          command: lastmileLine`cluster final-log --lost ${blocker.origin} --reason '…'`,
          when: 'no copy of its audit log exists',
        },
        retry,
      ];
    case 'key-change-blocked':
      return [{ page: 'docs/runbooks/alerts.md#a-key-change-is-blocked', note: 'remove the cause' }];
    case 'rotation-paused':
      return resume(blocker, key);
    case 'rotation-awaits-clients':
      return [
        waitFor(blocker),
        activate(key, blocker.version, 'those workloads do not need the new version'),
      ];
    case 'rotation-awaits-signers':
      return [
        { ...waitFor(blocker), note: 'meanwhile, switch each workload to the new version' },
        {
          command: lastmileLine`keys deactivate ${key}@${blocker.version} --reason '…'`,
          when: 'those workloads may fail',
        },
      ];
    case 'rotation-stopped':
      return [
        {
          page: 'docs/runbooks/alerts.md#a-rotation-is-blocked',
          note: 'make those workloads load the new version',
        },
        {
          command: lastmileLine`keys rotation resume ${key} --reason '…'`,
          when: 'those workloads may fail',
          note: 'continue without them',
        },
      ];
    case 'rotation-awaits-confirmation':
      return [
        { ...waitFor(blocker), note: 'let a workload in rotation.confirmedBy confirm it' },
        ...confirmation(blocker, key),
      ];
    case 'rotation-needs-confirmation':
      return confirmation(blocker, key);
    case 'rotation-needs-issuer-certificate':
      return [
        {
          command: lastmileLine`keys csr ${key}`,
          when: 'the issuer has a parent CA',
          note: 'write the request for it',
        },
        {
          page: 'docs/guides/issue-certificates.md#rotate-the-issuers-key',
          when: 'the issuer has a parent CA',
          note: "add the resulting certificate to the issuer's others",
        },
        {
          page: 'docs/guides/move-ca-to-ml-dsa.md#3-switch',
          when: 'the next version is an ML-DSA key',
          note: 'set `mlDsaIssuer: true` in the profile',
        },
        {
          ...rollBack,
          when: 'the issuer is a self-signed root',
          note: 'end the rotation, and create a new key instead',
        },
      ];
    case 'rotation-needs-approval':
      return [activate(key, blocker.version, 'the imported version is the intended one'), giveUp];
    case 'rotation-refused-by-clients':
      return [
        { command: lastmileLine`keys consumers ${key}`, note: 'find the workloads, and update them' },
        activate(key, blocker.version, 'those workloads may fail'),
        giveUp,
      ];
    case 'rotation-refused-by-policy':
      return [
        {
          setting: 'policy:keys[].publish.verifiers',
          note: 'add the algorithm',
          when: 'the verifier accepts it',
        },
        giveUp,
      ];
    case 'rotation-version-suspended':
      return [
        {
          command: lastmileLine`keys resume ${key}@${blocker.version} --reason '…'`,
          when: 'the reason for the suspension has ended',
        },
        giveUp,
      ];
    case 'rotation-version-lost':
      return [rollBack, rotate];
    case 'rotation-replica-replaced':
      return [
        {
          command: lastmileLine`tokens readmit ${blocker.token} --reason '…'`,
          when: 'you know why the object changed',
          note: 'let the rotation create a replacement',
        },
        retry,
      ];
    case 'rotation-key-out-of-use':
      return [{ ...rollBack, note: 'take the key out of the plan' }];
    case 'rotation-version-unsuitable':
      return [
        {
          command: lastmileLine`keys compromise ${key}@${blocker.version} --reason '…'`,
          when: 'the prepared version is not needed',
        },
        giveUp,
        retry,
      ];
    case 'rotation-token-affected':
      return [
        { page: 'docs/reference/rotation.md#bulk-rotation', note: 'update or replace the token' },
        giveUp,
      ];
    case 'rotation-postponed-by-restore':
      return [{ ...rotate, when: 'every token is connected' }, waitFor(blocker)];
    case 'rotation-held-by-unknown-version':
      return [
        { page: 'docs/runbooks/snapshot-reverted.md', note: 'adopt or dismiss the unknown versions' },
        rotate,
      ];
    case 'rotation-overdue':
      return [rotate];
    case 'destruction-has-gaps':
    case 'destruction-loses-data':
    case 'destruction-still-read':
      return [
        { command: lastmileLine`keys resume ${key} --reason '…'`, note: 'cancel the destruction' },
        {
          page: 'docs/reference/key-destruction.md#what-stops-a-destruction',
          when: 'data still needs the version',
          note: 're-encrypt that data, or replace its MACs',
        },
      ];
    case 'retirement-needs-approval':
      return [
        { command: lastmileLine`approvals list`, note: 'find the request' },
        {
          page: 'docs/guides/approvals.md#approve-or-reject-from-the-command-line',
          note: 'have it approved',
        },
        {
          setting: 'policy:keys[].retire.destroy',
          note: 'set it to false',
          when: 'the version is to be kept',
        },
        retry,
      ];
    case 'schedule-future-dated':
      return [{ ...WRONG_CLOCK, note: 'compare the clocks, and repair one only if it is still wrong' }];
    case 'schedule-stalled':
      return [
        {
          page: 'docs/runbooks/alerts.md#scheduled-work-is-late',
          note: 'check the clock and the other alarms',
        },
        retry,
      ];
  }
}

function waitFor({ untilMs }: { readonly untilMs: number }): Step {
  return { untilMs: Math.ceil(untilMs) + RETRY_MS };
}

function activate(key: string, version: number, when: string): Step {
  return { command: lastmileLine`keys activate ${key}@${version} --reason '…'`, when };
}

function unfreeze({ kind, name }: Blocker & { id: 'key-change-frozen' }): Step {
  const when = 'the reason for the freeze has ended';
  if (kind === 'key') return { command: lastmileLine`unfreeze key ${name} --reason '…'`, when };
  return { command: lastmileLine`unfreeze token ${name} --reason '…'`, when };
}

/** An attempt that failed inside a token names none. A destruction then backs off, so no time can be promised. */
function tokenRepair(token: string | undefined, retry: Step): Remedy {
  const repair: Step = { page: 'docs/runbooks/hsm-down.md', note: 'return the token to service' };
  if (token === undefined) return [repair];
  return [{ command: lastmileLine`tokens status ${token}`, note: 'see what the token needs' }, repair, retry];
}

/** Each broker has its own unseen time, and only the leader's postpones work. */
function acceptClock(leader: string | undefined): Step {
  const step = { command: lastmileLine`clock accept --reason '…'`, when: 'the date is right' };
  return leader === undefined ? step : { ...step, note: `run it at the leader, ${leader}` };
}

function resume({ isKeyPaused, pausedPlan }: Blocker & { id: 'rotation-paused' }, key: string): Remedy {
  const when = 'the reason for the pause has ended';
  const ofKey = { command: lastmileLine`keys rotation resume ${key} --reason '…'`, when };
  if (pausedPlan === undefined) return [ofKey];
  const ofPlan = { command: lastmileLine`rotate resume ${pausedPlan} --reason '…'`, when };
  return isKeyPaused ? [ofPlan, ofKey] : [ofPlan];
}

function confirmation({ needs, version }: Extract<Blocker, { needs: string }>, key: string): Remedy {
  const command = lastmileLine`keys confirm ${key}@${version} --reason '…'`;
  if (needs === 'distribution') {
    return [
      { command: lastmileLine`keys show ${key}`, note: 'print the public key, and distribute it' },
      { command, when: 'every verifier has the public key' },
    ];
  }
  return [
    {
      command: lastmileLine`keys csr ${key} --like CERTIFICATE`,
      when: 'CERTIFICATE is the file of the current certificate',
      note: 'write the request for your CA',
    },
    { command, when: 'the new certificate is installed' },
  ];
}
