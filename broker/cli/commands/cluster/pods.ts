/** Applies `cluster found`, `cluster add --pod` and `cluster remove` to a Kubernetes overlay. */

import { randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { parseYamlSource } from '../../../../policy/source/source.ts';
import { lastmile, shellPath, shellWord } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { AddClusterMemberResponse__Output } from '../../../proto/gen/lastmile/v1/AddClusterMemberResponse.ts';
import { readOverlay } from '../../broker-files/overlay.ts';
import type { CliContext } from '../../shared/context.ts';
import { KUBECTL, POD } from '../init/kubernetes.ts';
import type { DatabaseFlags } from '../init/kubernetes-flags.ts';
import {
  DEFAULT_REPLICAS,
  foundCluster,
  keyFile,
  newMemberKey,
  originFile,
  podName,
  publicKeyIn,
  setMembers,
  setReplicas,
} from '../init/overlay-cluster.ts';
import { CONFIG, OverlayEditor } from '../init/overlay-editor.ts';

const ORDINALS = Array.from({ length: 32 }, (_, ordinal) => ordinal);
const ROLLOUT = `${KUBECTL} rollout status statefulset/${POD.statefulSet}`;

const pendingOriginFile = (pod: string): string => `secrets/pending/${pod}.origin`;
const apply = (directory: string): string => `kubectl apply --kustomize ${shellPath(directory)}`;

/** Returns the next commands, or none if the overlay already describes this cluster. */
export async function foundInOverlay(
  context: CliContext,
  directory: string,
  flags: DatabaseFlags,
): Promise<readonly string[]> {
  if (readOverlay(directory) === undefined) {
    throw new CliError(EXIT.usage, `${directory} is not a Kubernetes overlay`, {
      advice: 'give its directory with --instance; on a host, follow docs/guides/cluster.md',
    });
  }
  const overlay = new OverlayEditor(directory);
  if (overlay.config().cluster !== undefined) {
    if (isFoundedWith(overlay, flags)) return [];
    throw new CliError(EXIT.usage, `${directory} already describes a cluster`, {
      advice: `add a broker with ${lastmile`cluster add --pod POD --reason '…'`}`,
    });
  }
  await foundCluster(context, overlay, flags);
  await overlay.save();
  // The StatefulSet updates the founder only after the new pods are ready, and they wait for the founder.
  return [apply(directory), `${KUBECTL} delete pod ${podName(0)}`, ROLLOUT];
}

/** The cluster may have grown since. */
function isFoundedWith(
  overlay: OverlayEditor,
  { replicas = DEFAULT_REPLICAS, database }: DatabaseFlags,
): boolean {
  if (originsOf(overlay).size < replicas) return false;
  const parsed = parseYamlSource(overlay.read(CONFIG));
  return parsed.ok && isDeepStrictEqual(parsed.source.valueAt(['cluster', 'database', 'hosts']), database);
}

/** Returns the origin of the pod's member, unless it has none or its addition is unfinished. */
export function memberOfPod(directory: string, pod: string): string | undefined {
  const overlay = new OverlayEditor(directory);
  const origins = originsOf(overlay);
  const origin = origins.get(ordinalToAdd(directory, pod, origins));
  return overlay.has(pendingOriginFile(pod)) ? undefined : origin;
}

/** Returns the origin of each pod that has one, by ordinal. */
function originsOf(overlay: OverlayEditor): ReadonlyMap<number, string> {
  const present = ORDINALS.filter((ordinal) => overlay.has(originFile(podName(ordinal))));
  return new Map(present.map((ordinal) => [ordinal, overlay.read(originFile(podName(ordinal))).trim()]));
}

/**
 * Gives `pod` a new origin and key. They stay in `secrets/pending` until `add` succeeds, so that a repeated command
 * asks for the change that was approved.
 */
export async function addPod(
  directory: string,
  { pod, replaces }: { readonly pod: string; readonly replaces: string | undefined },
  add: (origin: string, publicKey: string) => Promise<AddClusterMemberResponse__Output>,
): Promise<{ origin: string; response: AddClusterMemberResponse__Output; next: readonly string[] }> {
  const overlay = new OverlayEditor(directory);
  const origins = originsOf(overlay);
  const ordinal = ordinalToAdd(directory, pod, origins);
  const pending = new OverlayEditor(directory);
  const pendingKey = `secrets/pending/${pod}.key`;
  const pendingOrigin = pendingOriginFile(pod);
  const isInterrupted =
    pending.has(pendingOrigin) && pending.read(pendingOrigin).trim() === origins.get(ordinal);
  if (!isInterrupted) requireReplaced(pod, origins.get(ordinal), replaces);
  if (!pending.has(pendingOrigin)) {
    // A removed origin can never return, so the pod's number is not enough.
    const unique = `${overlay.config().trustDomain}/lastmile/${ordinal + 1}-${randomBytes(3).toString('hex')}`;
    pending.set(pendingKey, newMemberKey());
    pending.set(pendingOrigin, `${unique}\n`);
    await pending.save();
  }
  const origin = pending.read(pendingOrigin).trim();
  const key = pending.read(pendingKey);
  const response = await add(origin, publicKeyIn(key));

  overlay.set(keyFile(pod), key);
  overlay.set(originFile(pod), `${origin}\n`);
  setMembers(overlay, response.members, Number(response.addedAt));
  setReplicas(overlay, Math.max(ordinal, ...origins.keys()) + 1);
  overlay.listSecrets();
  await overlay.save();
  for (const name of [pendingOrigin, pendingKey]) await rm(join(directory, name));
  const emptyVolume = `${KUBECTL} delete persistentvolumeclaim/data-${pod} pod/${pod}  # first copy the audit log, if the claim still has it`;
  return { origin, response, next: [apply(directory), ...(replaces ? [emptyVolume] : []), ROLLOUT] };
}

function ordinalToAdd(directory: string, pod: string, origins: ReadonlyMap<number, string>): number {
  if (origins.size === 0) {
    throw new CliError(EXIT.usage, `${directory} has no secrets/members`, {
      advice: `give the cluster's overlay with --instance; for the overlay of one broker, run ${lastmile`cluster found`}`,
    });
  }
  const ordinal = ORDINALS.find((one) => podName(one) === pod);
  const free = ORDINALS.find((one) => !origins.has(one)) ?? ORDINALS.length;
  if (ordinal !== undefined && (origins.has(ordinal) || ordinal === free)) return ordinal;
  throw new CliError(
    EXIT.usage,
    `--pod must be a member's pod or ${podName(free)}, not ${JSON.stringify(pod)}`,
  );
}

function requireReplaced(pod: string, current: string | undefined, replaces: string | undefined): void {
  if (current === replaces) return;
  if (current === undefined) {
    throw new CliError(EXIT.usage, `${pod} has no member to replace: omit --replaces`);
  }
  throw new CliError(EXIT.usage, `${pod} is the member ${current}`, {
    advice: `to remove that member permanently and give the pod a new one, use --replaces ${shellWord(current)}`,
  });
}

/** Drops a removed member from the overlay. Returns the next steps, or none if it is no pod's member. */
export async function removePod(directory: string, origin: string): Promise<readonly string[]> {
  if (readOverlay(directory) === undefined) return [];
  const overlay = new OverlayEditor(directory);
  const origins = originsOf(overlay);
  const [ordinal] = [...origins].find(([, one]) => one === origin) ?? [];
  if (ordinal === undefined) return [];
  const pod = podName(ordinal);
  const replicas = Math.max(0, ...[...origins.keys()].filter((one) => one !== ordinal)) + 1;
  const members = overlay.config().cluster?.members ?? [];
  setMembers(
    overlay,
    members.filter((one) => one.origin !== origin),
  );
  setReplicas(overlay, replicas);
  for (const name of [keyFile(pod), originFile(pod)]) await rm(join(directory, name), { force: true });
  overlay.listSecrets();
  await overlay.save();
  const claim = `copy its audit log from the claim data-${pod}, and delete the claim before ${pod} gets a new member`;
  const gap = `a StatefulSet has no gaps, so ${pod} keeps failing until you run ${lastmile`cluster add --pod ${pod} --reason '…'`}`;
  return [apply(directory), claim, ...(ordinal < replicas ? [gap] : [])];
}
