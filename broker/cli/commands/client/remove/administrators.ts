/** Plans the removal of a person from `administrators`, which is in lastmile.yaml and not in the policy. */

import { matchesId } from '../../../../../policy/review/frozen.ts';
import { commandName, lastmile } from '../../../../base/command-hint.ts';
import { parseConfig } from '../../../../server/config/config.ts';
import { draftConfig } from '../../workload/config-draft.ts';
import { changeConfig, type Instance, isConfigManual } from '../../workload/instance.ts';
import type { DepartingPerson } from './departing-person.ts';
import type { OtherMembers } from './other-members.ts';

export interface Administration {
  /** The person's IDs that this broker or its lastmile.yaml lists. */
  readonly listed: readonly string[];
  /** The other administrators, without any whose addition or removal is still to be applied. */
  readonly remaining: readonly string[];
  /** True if the command removes `listed` from lastmile.yaml. */
  readonly isEdited: boolean;
  /** The person's IDs that are administrators even after the command has succeeded. */
  readonly lasting: readonly string[];
  /** What the user must do about `lasting`. */
  readonly steps: readonly string[];
}

export function administrationOf(
  instance: Instance,
  { spiffeIds, otherNames }: DepartingPerson,
  members: OtherMembers,
): Administration {
  const { activeAdministrators: active, config, overlay } = instance;
  const isOwn = (id: string): boolean => spiffeIds.includes(id);
  const listed = [...new Set([...active, ...config.administrators])].filter(isOwn);
  const isEdited = listed.length > 0 && !isConfigManual(instance);
  const isApplied = isEdited && overlay === undefined;
  const elsewhere = members.reached.filter(({ administrators }) => administrators.some(isOwn));
  const everywhere = [...active, ...members.reached.flatMap(({ administrators }) => administrators)];
  const lastingOwn = isApplied ? [] : [...new Set([...listed, ...everywhere.filter(isOwn)])];
  // A wildcard that also matches whoever removes the person does not single the person out.
  const personal = otherNames.filter((name) => name.exact || !matchesId(name, instance.client.spiffeId));
  const aliases = [...new Set(everywhere)].filter(
    (id) => !isOwn(id) && personal.some((pattern) => matchesId(pattern, id)),
  );

  const steps = aliases.map(
    (id) =>
      `${id} is under their \`alsoRequestsAs\`: if it is theirs alone, run ${commandName('client remove')} again with this ID after --also; otherwise, replace it in \`administrators\` with a new ID that has a new key`,
  );
  if (lastingOwn.length > 0 && !isEdited) {
    const origins = elsewhere.map(({ origin }) => origin);
    const where = listed.length > 0 ? ownFile(instance) : `the lastmile.yaml of ${origins.join(', ')}`;
    const reload = `run ${lastmile`config reload`}${instance.isCluster ? ' on each' : ''}`;
    steps.unshift(`remove ${lastingOwn.join(', ')} from \`administrators\` in ${where}, and ${reload}`);
  }
  const remaining = active.filter((id) => !isOwn(id) && config.administrators.includes(id));
  return { listed, remaining, isEdited, lasting: [...lastingOwn, ...aliases], steps };
}

function ownFile({ isCluster, remote, config }: Instance): string {
  if (isCluster) return "every member's lastmile.yaml";
  return remote ? `${remote.config} on the broker's host` : config.file;
}

/** Returns the function that edits and reloads lastmile.yaml. @throws CliError if the file has other edits */
export async function planAdministrators(
  instance: Instance,
  { listed, isEdited }: Administration,
): Promise<(() => Promise<void>) | undefined> {
  if (!isEdited) return undefined;
  const { file } = instance.config;
  const draft = await draftConfig(instance);
  const { administrators } = parseConfig(draft.active, { file });
  for (const [i, id] of [...administrators.entries()].reverse()) {
    if (listed.includes(id)) draft.remove(['administrators', i]);
  }
  const content = draft.finish();
  parseConfig(content, { file });
  return () => changeConfig(instance, { ...draft, content, inputs: [] });
}
