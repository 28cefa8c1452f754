/** Creates a detached or clear signature of a file, with the newest active version that has a certificate. */

import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { type Agent, describeError } from '../core/agent.ts';
import { type Settings, UsageError } from '../core/settings.ts';
import { armor, canonicalText, clearText } from './armor.ts';
import { TYPE, writePackets } from './packets.ts';
import { fingerprint, readKeys, signingProblem } from './public-keys.ts';
import { activationAdvice, HASH_IDS, isKeyOf, type Match, matches, Signer } from './signer.ts';

const MAX_CLEAR_TEXT_BYTES = 64 << 20;

/** @param file `-` is standard input @returns the signature, and gpg's status lines for it */
export async function signFile(
  agent: Agent,
  settings: Settings,
  time: number,
  file: string,
): Promise<{ output: Buffer | string; status: string }> {
  const signer = new Signer(
    agent,
    await chooseVersion(agent, settings, time),
    time,
    settings.text('digest-algo'),
  );
  const isClear = settings.flag('clearsign');
  const [content, claim] = [createHash(signer.hash), createHash('sha256')];
  let text = '';
  try {
    for await (const chunk of file === '-' ? process.stdin : createReadStream(file)) {
      claim.update(chunk);
      if (isClear) text += chunk.toString('latin1');
      else content.update(chunk);
      if (text.length > MAX_CLEAR_TEXT_BYTES) throw new Error('it is over 64 MiB: use a detached signature');
    }
    if (isClear) {
      const canonical = canonicalText(text);
      content.update(canonical);
      text = clearText(canonical, signer.hash);
    }
  } catch (error) {
    throw new UsageError(`${file}: ${describeError(error)}`);
  }
  const type = isClear ? TYPE.text : TYPE.binary;
  const packets = [await signer.sign(type, content, [], claim.digest())];
  const isArmored = isClear || settings.flag('armor');
  const [hash, issuer] = [HASH_IDS[signer.hash], fingerprint(signer.publicKey).toString('hex').toUpperCase()];
  return {
    output: isArmored ? Buffer.from(text + armor('SIGNATURE', packets), 'latin1') : writePackets(packets),
    // Older git finds SIG_CREATED only after a line break.
    status: `[GNUPG:] BEGIN_SIGNING H${hash}\n[GNUPG:] SIG_CREATED ${isClear ? 'C' : 'D'} ${signer.publicKey.body[5]} ${hash} 0${type} ${time} ${issuer}\n`,
  };
}

/** Also holds the key's rotation at the chosen version. */
async function chooseVersion(agent: Agent, settings: Settings, time: number): Promise<Match> {
  const file = settings.required('public-key');
  const all = readKeys(file);
  const found = await matches(agent, settings, all);
  const problems = found.map(({ publicKey }) => signingProblem(publicKey, all, time));
  const chosen = found[problems.indexOf(undefined)];
  if (chosen === undefined)
    throw new UsageError(`the key in ${file} ${problems[0]}, so verifiers would reject its signature`);
  const { watched, version } = chosen;
  const { key } = watched;
  // CI jobs move between hosts and folders, so all of a workload's jobs share one hold.
  if (chosen.state === 'active')
    await agent.call(`openpgp: read ${key}`, (client) =>
      client.getPublicKey({ key, version, holder: 'openpgp' }),
    );
  for (const other of watched.versions) {
    const isWanted = other.version > version || chosen.state !== 'active';
    if (!isWanted || all.some((one) => isKeyOf(other, one))) continue;
    if (other.state === 'pre-activation')
      agent.log(`openpgp: the rotation of ${key} waits: ${activationAdvice(watched, other.version)}`);
    if (other.state === 'active')
      agent.log(
        `openpgp: ${key} stays at version ${version}: add a certificate for version ${other.version} to ${file}`,
      );
  }
  return chosen;
}
