/** Plays a generated history on a real broker, with the commands that its people would type. */

import { generateKeyPairSync, hash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { parse, stringify } from 'yaml';
import { makePasskey, type Passkey } from '../../../fakes/approvals/passkey.ts';
import { runCommand } from '../../../fakes/commands/run-command.ts';
import { type RunningInstance, startInstance } from '../../../fakes/instance/instance.ts';
import { makePerson } from '../../../fakes/instance/instance-people.ts';
import { editYaml, putFile } from '../../../fakes/instance-config.ts';
import type { Step, Vote } from './generate.ts';
import { voteOnPages } from './pages.ts';
import {
  type Access,
  APP_KEY,
  type Approver,
  FIRST,
  HUMANS,
  type Human,
  JOBS,
  jobId,
  LOGINS,
  laptopOf,
  type Policy,
  RELEASE_KEY,
  ROLES,
  workloadId,
} from './record.ts';

/** One command, or one visit to the approvers' pages. Nothing else runs from `since` to `until`. */
export interface Deed {
  readonly person: string;
  /** The login, the laptop, or `approver/ID`. */
  readonly name: string;
  readonly command: string;
  /** The access at the start of its step. */
  readonly access: Access;
  readonly since: string;
  readonly until: string;
}

export type PlayedStep = Step & { readonly since: string; readonly until: string };

const METHODS = {
  operators: ['Admin.*', 'Audit.*', 'Approvals.List'],
  backups: ['Admin.SnapshotState'],
};

/** Returns a time that is later than every entry so far, and earlier than every later one. */
async function moment(): Promise<string> {
  const tick = async (): Promise<number> => {
    const start = Date.now();
    while (Date.now() === start) await delay(1);
    return Date.now();
  };
  const time = await tick();
  await tick();
  return new Date(time).toISOString();
}

export class Player {
  readonly steps: PlayedStep[] = [];
  readonly deeds: Deed[] = [];
  instance!: RunningInstance;
  #directory = '';
  #access = FIRST;
  readonly #keys = new Map<string, { keyFile: string; publicKey: string; passkey: Passkey }>();
  /** The hash of the policy before each step. */
  readonly #hashes: string[] = [];

  async playAll(history: readonly Step[]): Promise<void> {
    await this.#start(history);
    for (const step of history) await this.#play(step);
  }

  async #start(history: readonly Step[]): Promise<void> {
    this.instance = await startInstance({
      pages: true,
      fixedPorts: true,
      prepare: async (directory) => {
        this.#directory = directory;
        for (const human of HUMANS) {
          await makePerson(directory, human, LOGINS[human]);
          await makePerson(directory, `${human}-laptop`, laptopOf(human));
        }
        // A rejection pauses its requester, so each release has its own job.
        for (const [i, step] of history.entries())
          if (['approve', 'reject'].includes(step.do)) await makePerson(directory, `job-${i}`, jobId(i));
        await putFile({ directory }, 'policy.yaml', this.#policyText(FIRST.policy));
      },
    });
    for (const key of [APP_KEY, RELEASE_KEY])
      await this.#type('operator', `keys create ${key} --purpose sign --algorithm ES256`);
  }

  async #play(step: Step): Promise<void> {
    this.#hashes.push(`sha256:${hash('sha256', this.#read('policy.yaml'))}`);
    const since = await moment();
    await this.#perform(step).catch((cause) => {
      throw new Error(`step ${this.steps.length} failed: ${step.event}`, { cause });
    });
    this.steps.push({ ...step, since, until: await moment() });
    this.#access = step.after;
  }

  /** Returns the record's name for the keys that include this JWK. */
  keysWith(publicKey: string): string | undefined {
    return [...this.#keys].find(([, keys]) => keys.publicKey === publicKey)?.[0];
  }

  /** Runs a command that may fail. */
  attempt(profile: string, line: string) {
    const options = ['--instance', this.#directory, '--as', profile, '--timeout', '60'];
    return runCommand([...line.split(' '), ...options], { cwd: this.#directory, stdin: 'a message' });
  }

  async #perform(step: Step): Promise<unknown> {
    switch (step.do) {
      case 'edit':
        return this.#edit(step, step.appliedBy);
      case 'client add':
        return this.#change(step, `client add ${step.human} --role ${step.role}`);
      case 'client remove':
        return this.#change(step, `client remove ${step.name} --reason generated`);
      case 'workload add': {
        const options = `--spiffe-id ${workloadId(step.name)} --key ${APP_KEY} --allow sign`;
        return this.#change(step, `workload add ${step.name} ${options}`);
      }
      case 'workload remove':
        return this.#change(step, `workload remove ${step.name}`);
      case 'return':
        return this.#return(step, this.#hashes[step.to]);
      case 'freeze':
      case 'unfreeze':
        return this.#type(step.by, `${step.do} ${step.what} --reason generated`);
      case 'approve':
      case 'reject':
        return this.#release(step.votes, step.do);
      case 'trespass':
        return this.#trespass(step.by);
      case 'sign':
        return this.#sign(step);
    }
  }

  async #edit(step: Step, appliedBy: 'reload' | 'restart'): Promise<unknown> {
    const { before, after, by } = step;
    const text = this.#policyText(after.policy);
    if (step.votes.length > 0) {
      await putFile(this.instance, 'next.yaml', text);
      return this.#activate(step, await this.#type(by, 'policy propose next.yaml --reason generated'));
    }
    if (appliedBy === 'restart') await this.instance.end();
    const changes = (part: keyof Access) => !isDeepStrictEqual(before[part], after[part]);
    if (changes('policy')) await putFile(this.instance, 'policy.yaml', text);
    if (changes('administrators'))
      await editYaml(this.instance, (yaml) => yaml.set('administrators', after.administrators));
    if (appliedBy === 'reload') return this.#type(by, changes('policy') ? 'policy reload' : 'config reload');
    this.instance = await this.instance.serveAgain();
  }

  async #change(step: Step, line: string): Promise<void> {
    const { proposal } = await this.#type(step.by, line);
    if (step.votes.length > 0) await this.#activate(step, proposal);
  }

  async #return(step: Step, policyHash: string): Promise<unknown> {
    if (step.votes.length === 0) {
      // The record has no votes for a quorum that the earlier policy weakens.
      await this.attempt('auditor', `policy show --hash ${policyHash} --out earlier.yaml`);
      return this.#type(step.by, 'policy apply earlier.yaml --override --reason generated');
    }
    const { out } = await this.attempt('auditor', `policy show --hash ${policyHash}`);
    await putFile(this.instance, 'next.yaml', out);
    return this.#activate(step, await this.#type(step.by, 'policy propose next.yaml --reason generated'));
  }

  async #activate({ by, votes }: Step, { approval, policyHash }): Promise<void> {
    for (const vote of votes) await this.#vote(vote, 'approve', approval);
    await this.#type(by, `policy activate --hash ${policyHash} --reason generated`);
  }

  async #release(votes: readonly Vote[], verdict: 'approve' | 'reject'): Promise<void> {
    const job = `job-${this.steps.length}`;
    const sign = () => this.attempt(job, `sign ${RELEASE_KEY} --algorithm ES256 --encoding base64`);
    const { err } = await sign();
    const [approval] = /\b[0-9a-f]{32}\b/.exec(err) ?? [];
    if (approval === undefined) throw new Error(`no approval request was opened: ${err}`);
    for (const vote of votes) await this.#vote(vote, verdict, approval);
    if (verdict === 'reject') return;
    const signed = await sign();
    if (signed.code !== 0) throw new Error(`the approved release failed: ${signed.err}`);
  }

  #vote({ approver, entry, isOnPages }: Vote, verdict: 'approve' | 'reject', approval: string) {
    const { holder } = entry;
    const { keyFile, passkey } = this.#keysNamed(entry.keys);
    const options = verdict === 'approve' ? `--jws-key ${keyFile} --yes` : '--reason generated';
    return this.#record(holder, `approver/${approver}`, `approvals ${verdict}`, () =>
      isOnPages
        ? voteOnPages(this.instance, passkey, verdict, approval)
        : this.#json(holder, `approvals ${verdict} ${approval} ${options}`),
    );
  }

  #sign({ by, isOnLaptop, isEmergency }: Step & { do: 'sign' }) {
    const line = `sign ${APP_KEY} --algorithm ES256${isEmergency ? ' --emergency --reason outage' : ''}`;
    if (!isOnLaptop) return this.#type(by, line);
    return this.#record(by, laptopOf(by), line, () => this.#json(`${by}-laptop`, line));
  }

  async #trespass(human: Human): Promise<void> {
    const line = 'unfreeze rule dev --reason trespass';
    const { err } = await this.#record(human, LOGINS[human], 'trespass', () => this.attempt(human, line));
    if (!/POLICY_DENIED|FROZEN/.test(err)) throw new Error(`${human} was not refused: ${err}`);
  }

  #type(human: Human, line: string) {
    return this.#record(human, LOGINS[human], line, () => this.#json(human, line));
  }

  async #json(profile: string, line: string) {
    const { code, out, printed } = await this.attempt(profile, `${line} --json`);
    // A history may freeze somebody who has never logged in.
    const looksMistyped = code === 5 && line.startsWith('freeze ') && JSON.parse(out)[0].match.isMistyped;
    if (code !== 0 && !looksMistyped)
      throw new Error(`lastmile ${line} --as ${profile} ended with ${code}:\n${printed}`);
    return JSON.parse(out);
  }

  async #record<T>(human: Human, name: string, command: string, act: () => Promise<T>): Promise<T> {
    const since = await moment();
    const result = await act();
    const access = this.#access;
    this.deeds.push({
      person: access.occupants[human].person,
      name,
      command,
      access,
      since,
      until: await moment(),
    });
    return result;
  }

  #read(file: string): string {
    return readFileSync(join(this.#directory, file), 'utf8');
  }

  #policyText({ roles, approvers, groups, signers, release, governance }: Policy): string {
    const current = parse(this.#read('policy.yaml'));
    const methods = { ...METHODS, auditors: current.roles.find(({ id }) => id === 'auditors').allow.methods };
    const emergency = { emergency: true, limits: [{ max: 100, per: '1d', by: 'key' }] };
    const ownRules = Object.entries(signers)
      .filter(([, workloads]) => workloads.length > 0)
      .map(([id, workloads]) => ({
        ...(current.rules.find((rule) => rule.id === id) ?? { id, keys: [APP_KEY], operations: ['sign'] }),
        workloads,
        ...(id === 'hotfix' && emergency),
      }));
    const quorum = { ...release, within: '1h' };
    const document = {
      version: 1,
      roles: ROLES.filter((id) => roles[id].length > 0).map((id) => ({
        id,
        members: roles[id],
        allow: { methods: methods[id] },
      })),
      approvers: Object.entries(approvers).map(([id, approver]) => this.#approverEntry(id, approver)),
      groups,
      rules: [
        { id: 'release', workloads: [JOBS], keys: [RELEASE_KEY], operations: ['sign'], quorum },
        ...ownRules,
      ],
      governance: governance && { ...governance, within: '1h' },
    };
    return stringify(document, { aliasDuplicateObjects: false });
  }

  #keysNamed(name: string) {
    return this.#keys.getOrInsertComputed(name, () => {
      const { privateKey, publicKey } = generateKeyPairSync('ed25519');
      const keyFile = join(this.#directory, `${name}.pem`);
      writeFileSync(keyFile, privateKey.export({ type: 'pkcs8', format: 'pem' }), { mode: 0o600 });
      return {
        keyFile,
        publicKey: JSON.stringify(publicKey.export({ format: 'jwk' })),
        passkey: makePasskey(),
      };
    });
  }

  #approverEntry(id: string, { holder, keys, isLinked, hasLaptop }: Approver) {
    const { publicKey, passkey } = this.#keysNamed(keys);
    return {
      id,
      spiffeId: isLinked ? LOGINS[holder] : 'none',
      alsoRequestsAs: hasLaptop ? [laptopOf(holder)] : undefined,
      keys: [
        { method: 'jws', publicKey },
        { method: 'webauthn', credentialId: passkey.credentialId, publicKey: passkey.publicKey },
      ],
    };
  }
}
