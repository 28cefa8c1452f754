/** Plans changes to `renewal.workloads` in lastmile.yaml. */

import { setYamlValue } from '../../../../policy/source/edit.ts';
import { decodeForEditing } from '../../../base/decode.ts';
import { parseConfig } from '../../../server/config/config.ts';
import { checkedEdit, draftConfig } from './config-draft.ts';
import { activationStep, changeConfig, type Instance, writeConfig } from './instance.ts';

const PATH = ['renewal', 'workloads'];

interface RenewalChange {
  /** The IDs that are added or removed. */
  readonly changed: readonly string[];
  /** Adds what the user must still do to the instance's `steps`. */
  apply(): Promise<void>;
}

export async function planRenewal(
  instance: Instance,
  ids: readonly string[],
  turn: 'on' | 'off',
): Promise<RenewalChange> {
  const { config, configBytes, overlay, remote, platform } = instance;
  const isOnHost = overlay === undefined && remote === undefined;
  const needsRestart = turn === 'on' && platform.governance !== undefined;
  if (isOnHost && needsRestart && configBytes) return planForRestart(instance, configBytes, ids);

  const draft = await draftConfig(instance);
  const listed = parseConfig(draft.active, { file: config.file }).renewal.workloads;
  const changed = ids.filter((id) => listed.includes(id) === (turn === 'off'));
  if (turn === 'on') {
    for (const [i, id] of changed.entries()) draft.set([...PATH, listed.length + i], id);
  } else if (changed.length > 0) {
    const kept = listed.filter((id) => !ids.includes(id));
    draft.replace(PATH, kept);
  }
  const content = draft.finish();
  const change = { active: draft.active, changes: draft.changes, content, inputs: [] };
  async function apply(): Promise<void> {
    // The setting is no part of the policy, so a member can edit and reload its own file.
    await changeConfig({ ...instance, mustPropose: false }, change);
    if (isOnHost) noteOtherMembers(instance, changed);
  }
  return { changed, apply };
}

/** Continues from the file instead of the active settings, so that one restart can follow several commands. */
function planForRestart(instance: Instance, before: Buffer, ids: readonly string[]): RenewalChange {
  const { file, renewal } = instance.config;
  const changed = ids.filter((id) => !renewal.workloads.includes(id));
  const append = (text: string, id: string, i: number): string =>
    setYamlValue(text, [...PATH, renewal.workloads.length + i], id);
  const content = Buffer.from(changed.reduce(append, decodeForEditing(before, file)));
  checkedEdit(file, () => parseConfig(content, { file }));
  async function apply(): Promise<void> {
    if (changed.length > 0) await writeConfig(instance, before, content);
    noteOtherMembers(instance, changed);
    const { changes } = await instance.client.admin('DiffConfiguration', { file, content });
    if (changes.length > 0) instance.steps.add(activationStep(instance));
  }
  return { changed, apply };
}

function noteOtherMembers({ isCluster, steps }: Instance, changed: readonly string[]): void {
  if (isCluster && changed.length > 0) steps.add('run this command on every other member of the cluster');
}
