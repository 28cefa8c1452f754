/** Chooses the key versions that sign a file, and holds their rotation. */

import { statSync } from 'node:fs';
import type { Agent } from '../core/agent.ts';
import { Settings, UsageError } from '../core/settings.ts';
import { type CertifiedKey, readKeys, signingProblem } from './public-keys.ts';
import { activationAdvice, isKeyOf, type Match, matches } from './signer.ts';
import { weakHashWarning } from './weak-hashes.ts';

/** True if a signer's name is the path of its certificate, and not an ID. */
export function isCertificatePath(name: string): boolean {
  return statSync(name, { throwIfNoEntry: false })?.isFile() === true;
}

/** Returns each OpenPGP key once, and the newest version first. @throws UsageError */
export async function signingVersions(agent: Agent, settings: Settings, time: number): Promise<Match[]> {
  if (settings.flag('all-versions') && settings.text('key-version'))
    throw new UsageError('give either --all-versions or --key-version');
  const selections = [settings, ...settings.list('cosigner').map((name) => selecting(name, settings))];
  const chosen: Match[] = [];
  const certified: CertifiedKey[] = [];
  for (const selection of selections) {
    const keys = readKeys(selection.required('public-key'));
    certified.push(...keys);
    for (const match of await choose(agent, selection, keys, time)) {
      if (chosen.some(({ publicKey }) => publicKey.body.equals(match.publicKey.body))) continue;
      chosen.push(match);
      const warning = weakHashWarning(match.publicKey, keys, selection.required('public-key'));
      if (warning !== undefined) agent.log(`openpgp: ${warning}`);
    }
  }
  chosen.sort((one, other) => other.version - one.version);
  for (const match of chosen) {
    const newest = chosen.find(({ watched }) => watched.key === match.watched.key);
    if (match === newest) await holdRotation(agent, match, certified, settings.required('public-key'));
  }
  return chosen;
}

function selecting(cosigner: string, settings: Settings): Settings {
  return new Settings({
    key: settings.list('key'),
    'all-versions': settings.list('all-versions'),
    'public-key': settings.list('public-key'),
    [isCertificatePath(cosigner) ? 'public-key' : 'local-user']: [cosigner],
  });
}

/** Returns the newest version with a valid certificate, and for `--all-versions` the other active ones too. */
async function choose(
  agent: Agent,
  settings: Settings,
  keys: readonly CertifiedKey[],
  time: number,
): Promise<Match[]> {
  const file = settings.required('public-key');
  const found = await matches(agent, settings, keys);
  const problems = found.map(({ publicKey }) => signingProblem(publicKey, keys, time));
  const first = found[problems.indexOf(undefined)];
  if (first === undefined)
    throw new UsageError(`the key in ${file} ${problems[0]}, so verifiers would reject its signature`);
  if (first.state === 'pre-activation')
    throw new Error(`${first.watched.key}@${first.version} cannot sign yet: ${activationStep(first)}`);
  if (!settings.flag('all-versions')) return [first];
  const others = found.filter(({ state, watched, version }, at) => {
    if (state !== 'active') return false;
    const problem = problems[at];
    if (problem === undefined) return true;
    agent.log(`openpgp: skipping a certificate of ${watched.key}@${version}, which ${problem}`);
    return false;
  });
  return [first, ...others];
}

function activationStep({ watched, version }: Pick<Match, 'watched' | 'version'>): string {
  const verb = watched.needs ? 'confirm' : 'activate';
  return `once verifiers have its certificate, have an operator ${verb} ${watched.key}@${version}`;
}

/** Also logs what each later version needs before it signs. */
async function holdRotation(
  agent: Agent,
  { watched, version, state }: Match,
  certified: readonly CertifiedKey[],
  file: string,
): Promise<void> {
  const { key } = watched;
  // CI jobs move between hosts and folders, so all of a workload's jobs share one hold.
  if (state === 'active')
    await agent.call(`openpgp: read ${key}`, (client) =>
      client.getPublicKey({ key, version, holder: 'openpgp' }),
    );
  for (const other of watched.versions) {
    if (state === 'active' && other.version <= version) continue;
    const isCertified = certified.some((one) => isKeyOf(other, one));
    if (other.state === 'pre-activation') {
      const step = isCertified
        ? activationStep({ ...other, watched })
        : activationAdvice(watched, other.version);
      agent.log(`openpgp: the rotation of ${key} waits: ${step}`);
    }
    if (other.state === 'active' && !isCertified)
      agent.log(
        `openpgp: ${key} stays at version ${version}: add a certificate for version ${other.version} to ${file}`,
      );
  }
}
