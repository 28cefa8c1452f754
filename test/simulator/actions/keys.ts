/** What operators do with keys. */

import { hash } from 'node:crypto';
import { KEYS } from '../model/terms.ts';
import type { KeyVersion, World } from '../world.ts';
import { type Action, type Actions, action, type Turn } from './action.ts';

/** The CA's key is left out, because its next version would need a new certificate in the policy. */
export const ROTATED_KEYS = [KEYS.data, KEYS.mac, KEYS.code, KEYS.jwt];
/** Only plans and advice rotate the others. */
export const MAINTAINED_KEYS = [...ROTATED_KEYS, KEYS.vault, KEYS.shop];

/** Prefers the encryption key, whose loss cannot be made good. */
export function pickKey({ pick }: Turn): string {
  return pick([KEYS.data, pick(ROTATED_KEYS)]);
}

async function pickVersion(turn: Turn, states: readonly string[]): Promise<KeyVersion | undefined> {
  for (const key of new Set([pickKey(turn), ...ROTATED_KEYS])) {
    const versions = await turn.world.versions(turn.host, key);
    const found = turn.pick(versions.filter(({ state }) => states.includes(state)));
    if (found !== undefined) return found;
  }
  return undefined;
}

async function replacedVersions({ world, host }: Turn, key: string): Promise<KeyVersion[]> {
  const versions = await world.versions(host, key);
  const inUse = versions.findLast(({ state }) => state === 'active')?.version ?? 0;
  return versions.filter(({ version, state }) => version < inUse && !state.startsWith('destroy'));
}

/** Runs `keys VERB` on a version that is in one of `states`. */
function transition(weight: number, verb: string, states: readonly string[]): Action {
  return action(weight, async (turn) => {
    const version = await pickVersion(turn, states);
    return version !== undefined && (await turn.world.change(turn.host, `keys ${verb} ${version.name}`));
  });
}

function placeSigningKey(world: World, label: string): void {
  const ckaId = hash('md5', world.uniqueName('object'));
  world.deployment.hsms.a.device.place({
    ckaId,
    label,
    purpose: 'sign',
    spec: { type: 'ec', curve: 'P-256' },
  });
}

export const RETIREMENT: Actions = {
  rotate: action(4, (turn) => {
    const options = turn.pick(['', ' --overlap 1h --keep 1d', ' --no-wait']);
    return turn.world.change(turn.host, `keys rotate ${pickKey(turn)}${options}`);
  }),

  /** Deactivates and destroys a replaced version, and relies on the broker to refuse if data still needs it. */
  destroy: action(4, async (turn) => {
    const { world, host, pick } = turn;
    const version =
      pick(await replacedVersions(turn, pickKey(turn))) ?? pick(await replacedVersions(turn, KEYS.data));
    if (version === undefined) return false;
    if (version.state === 'active') await world.change(host, `keys deactivate ${version.name}`);
    return await world.change(host, `keys destroy ${version.name}`);
  }),
};

export const LIFECYCLE: Actions = {
  prepare: action(1, (turn) => turn.world.change(turn.host, `keys prepare ${pickKey(turn)}`)),

  /** Changes the MAC key, because the signing keys must keep catching a token's wrong results. */
  'change-settings': action(1, async ({ world, host, pick }) => {
    const { situation, verdicts } = world.model;
    const wasHealthy = situation.isHealthy;
    const mode = pick(['sampled', 'never', 'always']);
    const known = (await world.versions(host, KEYS.mac)).at(-1)?.version ?? 0;
    if (!(await world.change(host, `keys rotate ${KEYS.mac} --verify ${mode}`))) return false;
    const newest = (await world.versions(host, KEYS.mac)).at(-1);
    if (wasHealthy && newest !== undefined && newest.version > known && newest.verify !== mode) {
      verdicts.violation('false-answer', `${newest.name} was to have the verify mode ${mode}`);
    }
    return true;
  }),

  activate: transition(1, 'activate', ['pre-activation']),
  suspend: transition(1, 'suspend', ['active', 'deactivated']),

  resume: action(2, async (turn) => {
    const { world, host } = turn;
    const version = await pickVersion(turn, ['suspended', 'destroy-scheduled']);
    if (version === undefined) return false;
    // No warning asks for the lost replica of a version that is to be destroyed, so the loss shows only now.
    const mayLackReplica = version.state === 'destroy-scheduled' && world.deployment.hsms.b.wasReplaced;
    if (mayLackReplica) world.model.situation.begin('replaced-hsm');
    return await world.change(host, `keys resume ${version.name}`);
  }),

  deactivate: transition(1, 'deactivate', ['active', 'suspended']),
  compromise: transition(1, 'compromise', ['active', 'deactivated', 'suspended']),

  /** Destroys a version with the options that accept the loss of data. */
  abandon: action(1, async ({ world, host, pick }) => {
    const version = pick(
      (await world.versions(host, KEYS.data)).filter(({ state }) => state === 'deactivated'),
    );
    if (version === undefined) return false;
    const { answer } = await world.command(host, `keys outstanding ${version.name}`);
    const options = [
      answer?.total > 0 && `--abandon ${answer.total}`,
      answer?.historyIncomplete && '--despite-gaps',
      pick([false, '--despite-reads']),
    ];
    return await world.change(host, ['keys destroy', version.name, ...options.filter(Boolean)].join(' '));
  }),

  'set-minimum': action(2, async ({ world, host }) => {
    const isRaised = world.model.restrictions.subjects('below-minimum').length > 0;
    if (isRaised) return await world.change(host, `keys min-decrypt-version ${KEYS.data}@1 --lower`);
    const oldest = (await world.versions(host, KEYS.data)).find(({ state }) => state === 'active');
    return oldest !== undefined && (await world.change(host, `keys min-decrypt-version ${oldest.name}`));
  }),

  /** Another tool has created a key, which becomes the next version of a key without a quorum. */
  import: action(0.5, async ({ world, host }) => {
    const label = world.uniqueName('made-elsewhere');
    placeSigningKey(world, label);
    const { code } = await world.command(
      host,
      `keys import ${KEYS.shop} --next --purpose sign --algorithm ES256 --token a --label ${label}`,
    );
    return code === 0;
  }),

  /** Another tool has created an object with the label of a later version. */
  dismiss: action(0.5, async ({ world, host }) => {
    if (!world.model.situation.isHealthy) return false;
    const version = (await world.versions(host, KEYS.jwt)).at(-1)?.version + 3;
    if (Number.isNaN(version)) return false;
    placeSigningKey(world, `${KEYS.jwt}#${version}`);
    const isDismissed = await world.change(host, `keys unknown ${KEYS.jwt}@${version} --dismiss`);
    if (!isDismissed) world.model.situation.begin('recovery');
    return isDismissed;
  }),

  retire: action(1, ({ world, host }) => world.change(host, `keys retire ${KEYS.jwt} --older-than 1d`)),

  'request-certificate': action(0.5, async ({ world, host }) => {
    const { code } = await world.command(host, `keys csr ${KEYS.ca}@1`);
    return code === 0;
  }),
};

export const ROTATIONS: Actions = {
  'steer-rotation': action(4, async ({ world, host, pick }) => {
    const { answer = [] } = await world.command(host, 'keys rotation list');
    const rotation = pick(answer.filter(({ key }) => ROTATED_KEYS.includes(key)));
    // A finished rotation can be rolled back too.
    if (rotation === undefined) return await world.change(host, `keys rotation roll-back ${KEYS.data}`);
    return await world.change(
      host,
      `keys rotation ${pick([rotation.paused ? 'resume' : 'pause', 'roll-back'])} ${rotation.key}`,
    );
  }),

  'start-plan': action(2, ({ world, host, pick }) =>
    world.change(host, `rotate start ${pick(['algorithm=A256GCM', KEYS.code, KEYS.jwt])} --overlap 1h`),
  ),

  'steer-plan': action(3, async ({ world, host, pick }) => {
    const { answer = [] } = await world.command(host, 'rotate status');
    const plan = pick(answer.filter(({ open }) => open > 0));
    return (
      plan !== undefined &&
      (await world.change(host, `rotate ${pick([plan.paused ? 'resume' : 'pause', 'cancel'])} ${plan.id}`))
    );
  }),

  'rotate-log-key': action(1, ({ world, host }) =>
    world.change(host, 'audit rotate-key --token a --overlap 1h'),
  ),
};
