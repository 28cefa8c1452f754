/** Asks a cluster's other members for their administrators and freezes, because each has its own lastmile.yaml. */

import type { ControlClient } from '../../../../client/control-client.ts';
import type { FreezeRecord__Output } from '../../../../proto/gen/lastmile/v1/FreezeRecord.ts';
import { type ConnectionFlags, listedBrokers, withControlClient } from '../../../shared/connection.ts';
import { askMembers, identify, type MemberAnswer } from '../../../shared/members.ts';
import type { Instance } from '../../workload/instance.ts';

interface Member extends MemberAnswer {
  readonly administrators: readonly string[];
  readonly freezes: readonly FreezeRecord__Output[];
}

export interface OtherMembers {
  readonly reached: readonly Member[];
  /** Names those that could not be asked. */
  readonly unchecked: readonly string[];
}

/** The removal is urgent, so a member that hangs must not delay it for long. */
const TIMEOUT_MS = 5000;
/** Stands for the connection that the command already has. */
const OWN = '';

export async function askOtherMembers(instance: Instance, flags: ConnectionFlags): Promise<OtherMembers> {
  const { context, client, isCluster } = instance;
  if (!isCluster) return { reached: [], unchecked: [] };
  const own = await identify(client).catch((): MemberAnswer => ({}));
  if (!own.origin) return { reached: [], unchecked: ['the other members'] };
  const timeout = Math.min(flags.timeout, TIMEOUT_MS);
  const ask = async (control: string): Promise<Member> =>
    control === OWN
      ? { ...own, administrators: [], freezes: [] }
      : await withControlClient(context, { ...flags, control, timeout }, describeMember);
  const { attempts, absent } = await askMembers(context, [OWN, ...listedBrokers(context, flags)], ask);
  const answers = attempts.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
  const others = answers.filter(({ origin = '' }) => own.otherOrigins?.includes(origin));
  const reached = [...new Map(others.map((member) => [member.origin, member])).values()];
  return { reached, unchecked: absent.map(({ origin }) => origin) };
}

async function describeMember(client: ControlClient): Promise<Member> {
  const { files } = await client.admin('GetPolicy', {});
  if (!files) throw new Error('it did not report its administrators');
  const { freezes } = await client.admin('ListFreezes', {});
  return { ...(await identify(client)), administrators: files.administrators, freezes };
}
