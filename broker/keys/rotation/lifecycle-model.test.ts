// @module-tag heavy

/** Runs random lifecycle commands against a model of the versions' states. */

import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { API, callerOf, callFor } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { RotatingFixture } from '../../../test/fakes/key-use/rotating-fixture.ts';
import { Failure } from '../../common/errors/failure.ts';
import { isRolledBack } from '../../state/tables/key-rows.ts';

const key = 'web/tls';
const WAITS = { moment: 2000, wait: 60_000, 'long wait': 240_000 };
const METHODS = {
  rotate: 'RotateKey',
  prepare: 'PrepareKeyVersion',
  confirm: 'ConfirmRotation',
  activate: 'ActivateKeyVersion',
  suspend: 'SuspendKeyVersion',
  resume: 'ResumeKeyVersion',
  deactivate: 'DeactivateKeyVersion',
  compromise: 'CompromiseKeyVersion',
  csr: 'CreateCsr',
  show: 'GetKey',
  'rotation show': 'ListRotations',
  'rotation pause': 'PauseRotation',
  'rotation resume': 'ResumeRotation',
  'rotation roll-back': 'RollBackRotation',
};
/** Each command's result, followed by the states in which it succeeds. */
const MODEL = {
  activate: ['active', 'pre-activation'],
  suspend: ['suspended', 'active', 'rolled-back', 'deactivated'],
  resume: ['active', 'suspended', 'rolled-back'],
  deactivate: ['deactivated', 'active'],
  compromise: ['compromised', 'pre-activation', 'active', 'suspended', 'deactivated', 'rolled-back'],
};
const COMMANDS = [
  ...Object.keys(MODEL),
  'rotate',
  'rotate',
  'rotate --no-wait',
  'prepare',
  'confirm',
  'rotation pause',
  'rotation resume',
  'rotation roll-back',
  'restart',
  'sign',
  ...Object.keys(WAITS),
];

class Trial {
  broker = new RotatingFixture();
  states = ['active'];
  /** The versions that an operator confirmed or activated. */
  released = new Set([1]);
  /** The state that each version's last suspension interrupted. */
  interrupted = new Map();
  isUrgent = false;
  needs = '';

  async start(needs, keep) {
    this.needs = needs;
    this.broker.policyIs(`
rules: [{ id: web, workloads: ["${API}"], keys: [${key}], operations: [sign] }]
keys: [{ id: tls, keys: [${key}], rotation: { overlap: 1m, waitLimit: 2m, ${keep} ${needs && `needs: ${needs}`} } }]`);
    await this.broker.keys.create(key, 'ES256');
    await this.broker.start();
  }

  perform(command, version) {
    const { broker } = this;
    if (command === 'restart') return broker.keys.catalog.reload().then(() => broker.start());
    if (command in WAITS) return broker.pass(WAITS[command]);
    const content = { kind: 'message', bytes: Buffer.of(1) };
    if (command === 'sign')
      return broker.keys.keyUse.signing.sign(callerOf(), callFor(), {
        key,
        version,
        algorithm: 'ES256',
        content,
        der: false,
      });
    const [verb, flag] = command.split(' --');
    return broker.admin(METHODS[verb], {
      key,
      version,
      reason: 'test',
      noWait: flag === 'no-wait',
      dnsNames: ['web'],
    });
  }

  /** Returns the error's message, or '' on success. */
  async run(command, version = 0) {
    const { states } = this;
    const state = states[version - 1];
    const error = await this.perform(command, version).then(
      () => '',
      (failure) => {
        if (!(failure instanceof Failure) || failure.reason === 'INTERNAL') throw failure;
        return failure.message;
      },
    );
    const [result, ...from] = MODEL[command] ?? [];
    if (result) expect(error === '', `${command} when ${state}: ${error}`).toBe(from.includes(state));
    if (command === 'sign' && !(this.needs && state === 'rolled-back'))
      expect(error === '').toBe(state === 'active');
    if (error === '') {
      if (result) states[version - 1] = result;
      if (command === 'suspend') this.interrupted.set(version, state);
      if (command === 'resume' && state === 'suspended') states[version - 1] = this.interrupted.get(version);
      if (command === 'confirm' || command === 'activate') this.released.add(version);
      if (command.startsWith('rotate')) this.isUrgent = command !== 'rotate';
      if (command === 'compromise' && state === 'active' && !states.includes('active')) this.isUrgent = true;
    }
    await this.broker.pass(0);
    this.followRotation(command);
    return error;
  }

  /** Accepts only the changes that a rotation may make by itself. */
  followRotation(command) {
    const now = this.broker.keys.catalog
      .versions(key)
      .map((one) => (isRolledBack(one) ? 'rolled-back' : one.state));
    for (const [i, state] of now.entries()) {
      const before = this.states[i] ?? 'pre-activation';
      if (state === before) continue;
      const retired = command === 'rotation roll-back' ? 'rolled-back' : 'deactivated';
      expect(['pre-activation to active', `active to ${retired}`]).toContain(`${before} to ${state}`);
      expect(now).toContain('active');
      if (state === 'active' && this.needs && !this.isUrgent) expect([...this.released]).toContain(i + 1);
    }
    this.states = now;
  }

  async waitMessage() {
    return (await this.broker.admin('ListRotations', {})).rotations[0]?.problem ?? '';
  }

  /** Runs every command in the message, or one of the actions that it allows. */
  async obey(message, version = 0, choice = 0) {
    for (const [, line] of message.matchAll(/`lastmile ([^`]+)`/g)) {
      const [, command, named = 0] = /^keys (.+) web\/tls(?:@(\d+))?/.exec(line);
      expect(await this.run(command, Number(named)), message).toBe('');
    }
    const actions =
      /allowed actions are (.*)/
        .exec(message)?.[1]
        .split(', ')
        .filter((one) => one in MODEL) ?? [];
    if (actions.length > 0)
      expect(await this.run(actions[choice % actions.length], version), message).toBe('');
  }

  /** Asserts that following only the messages activates a new version and finishes the rotation. */
  async expectRotation() {
    const refusal = await this.run('rotate');
    await this.obey(refusal);
    if (refusal !== '') expect(await this.run('rotate'), refusal).toBe('');
    const next = this.states.length;
    for (let round = 0; round < 3; round++) {
      await this.run('wait');
      await this.obey(await this.waitMessage());
    }
    expect([this.broker.inUse(key), this.broker.rotating.rotations.list()]).toEqual([next, []]);
  }
}

const step = fc.record({
  command: fc.constantFrom(...COMMANDS),
  age: fc.constantFrom(0, 0, 1, 2),
  obeys: fc.boolean(),
  choice: fc.nat(3),
});
const script = (...commands) => commands.map((command) => ({ command, age: 0, obeys: false, choice: 0 }));
/** Random commands alone rarely reach a rotation's later steps, so each sequence begins somewhere along one. */
const OPENING = script('sign', 'rotate', 'confirm', 'activate', 'rotation roll-back');
const sequence = fc
  .tuple(fc.nat(OPENING.length), fc.array(step, { maxLength: 25, size: 'max' }))
  .map(([length, steps]) => [...OPENING.slice(0, length), ...steps]);
const examples = [
  // Ending the wait for signers does not waive the confirmation of a replacement.
  [
    'keep: 1m,',
    script('rotate', 'activate', 'suspend', 'long wait', 'rotation resume', 'compromise', 'wait'),
  ],
  [
    'keep: 1s,',
    [
      { command: 'sign', age: 0 },
      ...script('rotate', 'activate'),
      { command: 'moment', age: 0, obeys: true },
    ],
  ],
];

it.each(['', 'certificate', 'distribution'])(
  'after any sequence of key state changes, an operator can finish a rotation by following the hints (prerequisite: %j)',
  { timeout: 300_000 },
  (needs) =>
    fc.assert(
      fc.property(fc.constantFrom('', 'keep: 1s,', 'keep: 1m,'), sequence, async (keep, steps) => {
        const trial = new Trial();
        await trial.start(needs, keep);
        try {
          for (const { command, age, obeys, choice } of steps) {
            const version = Math.max(1, trial.states.length - age);
            const error = await trial.run(command, version);
            if (obeys) await trial.obey(error || (await trial.waitMessage()), version, choice);
          }
          await trial.expectRotation();
        } finally {
          await trial.broker.close();
        }
      }),
      { seed: 1 + needs.length, numRuns: 40, endOnFailure: true, examples },
    ),
);
