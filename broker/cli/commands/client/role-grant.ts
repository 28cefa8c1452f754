/** Plans the membership that `client add --role` grants: in the policy, or for an administrator in lastmile.yaml. */

import { loadPolicy } from '../../../../policy/load/load.ts';
import { ADMINISTRATORS_ROLE } from '../../../../policy/load/load-roles.ts';
import { AUDITOR_METHODS, OPERATOR_METHODS } from '../../../../policy/schema/standard-roles.ts';
import { formatYaml } from '../../../../policy/source/edit.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { parseConfig } from '../../../server/config/config.ts';
import { requireValidEdit } from '../../input/policy-file.ts';
import { draftConfig } from '../workload/config-draft.ts';
import {
  changeConfig,
  configHeading,
  type Instance,
  isConfigManual,
  policyStep,
} from '../workload/instance.ts';
import type { Addition } from './enrolment.ts';

interface RoleGrant {
  readonly plan: readonly string[];
  /** Undefined for an administrator, whom the policy does not list. */
  readonly additions?: readonly Addition[];
  /** True if `applyConfig` adds the administrator. */
  readonly isNew?: true;
  /** What the user must still do, if the command cannot grant the role. */
  readonly manualStep?: string;
  applyConfig?(): Promise<void>;
}

interface Role {
  readonly id: string;
  readonly members: readonly string[];
  readonly allow: object;
}

/** The role of the backup timer. */
export const BACKUPS_ROLE = 'backups';

/** The methods of the roles that are created on first use. */
const STANDARD_ROLES = new Map([
  ['operators', OPERATOR_METHODS],
  ['auditors', AUDITOR_METHODS],
  [BACKUPS_ROLE, ['Admin.SnapshotState']],
]);

export async function planRoleGrant(instance: Instance, id: string, spiffeId: string): Promise<RoleGrant> {
  if (id === ADMINISTRATORS_ROLE) return await planAdministrator(instance, spiffeId);
  const roles = (instance.platform.roles ?? []) as Role[];
  const old = roles.find((role) => role.id === id);
  if (old?.members.includes(spiffeId)) return { plan: [`keep in ${id}`], additions: [] };
  const methods = STANDARD_ROLES.get(id);
  if (old === undefined && methods === undefined) {
    const known = new Set([ADMINISTRATORS_ROLE, ...STANDARD_ROLES.keys(), ...roles.map((role) => role.id)]);
    throw new CliError(EXIT.usage, `there is no role ${JSON.stringify(id)}`, {
      advice: `choose one of ${[...known].join(', ')}, or define it under \`roles\` in the policy`,
    });
  }
  const role = { id, members: [...(old?.members ?? []), spiffeId], allow: old?.allow ?? { methods } };
  const addition: Addition = old
    ? [['roles', roles.indexOf(old), 'members', old.members.length], spiffeId]
    : [['roles', roles.length], role];
  return { plan: [policyStep(instance), ...formatYaml([role]).trimEnd().split('\n')], additions: [addition] };
}

async function planAdministrator(instance: Instance, spiffeId: string): Promise<RoleGrant> {
  const { config, remote } = instance;
  const { file, trustDomain } = config;
  const draft = remote ? undefined : await draftConfig(instance);
  const current = draft ? parseConfig(draft.active, { file }).administrators : config.administrators;
  const applyConfig = async (): Promise<void> => {
    if (draft) await changeConfig(instance, { ...draft, content: draft.finish(), inputs: [] });
  };
  if (current.includes(spiffeId)) {
    return { plan: [`keep in ${ADMINISTRATORS_ROLE}`], ...(instance.overlay && { applyConfig }) };
  }

  draft?.set(['administrators', current.length], spiffeId);
  draft?.finish();
  const administrators = [...current, spiffeId];
  // A broker does not start if a rule lets one of its administrators use keys.
  requireValidEdit(
    loadPolicy(instance.policy, { file: config.policy, administrators, trustDomain, isInForce: true }),
  );
  const plan = [configHeading(instance), formatYaml({ administrators }).trimEnd()];
  if (!isConfigManual(instance)) return { plan, isNew: true, applyConfig };
  const own = remote ? `${remote.config} on the broker's host` : file;
  const where = instance.isCluster ? "each broker's lastmile.yaml in turn" : own;
  const activate = instance.platform.governance ? 'restart the broker' : `run ${lastmile`config reload`}`;
  return { plan, manualStep: `add ${spiffeId} to \`administrators\` in ${where}, and ${activate}` };
}
