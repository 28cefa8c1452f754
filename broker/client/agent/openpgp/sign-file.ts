/** Creates the detached or clear signatures of a file. */

import { createHash } from 'node:crypto';
import { fingerprint, HASH_IDS } from '../../../proto/openpgp-format.ts';
import { fileChunks, inputChunks } from '../../envelope/reused-chunks.ts';
import { type Agent, describeError } from '../core/agent.ts';
import { type Settings, UsageError } from '../core/settings.ts';
import { armor } from './armor.ts';
import { ClearText } from './clear-text.ts';
import { TYPE, writePackets } from './packets.ts';
import { Signer } from './signer.ts';
import { signingVersions } from './signing-versions.ts';

/** @param file `-` is standard input @returns the signature, and gpg's status lines for it */
export async function signFile(
  agent: Agent,
  settings: Settings,
  time: number,
  file: string,
): Promise<{ output: Buffer | string; status: string }> {
  const versions = await signingVersions(agent, settings, time);
  // GnuPG checks only the first of several signatures whose hashes differ.
  const { hash } = new Signer(agent, versions[0]!, time, settings.text('digest-algo'));
  const signers = versions.map((version) => new Signer(agent, version, time, hash));
  const isClear = settings.flag('clearsign');
  const content = createHash(hash);
  const claim = hash === 'SHA256' && !isClear ? undefined : createHash('sha256');
  const text = isClear ? new ClearText(hash, content) : undefined;
  try {
    for await (const chunk of file === '-' ? inputChunks(process.stdin) : fileChunks(file)) {
      claim?.update(chunk);
      (text ?? content).update(chunk);
    }
    text?.end();
  } catch (error) {
    throw new UsageError(`${file}: ${describeError(error)}`);
  }
  const type = isClear ? TYPE.text : TYPE.binary;
  const fileSha256 = (claim ?? content.copy()).digest();
  // All versions ask at once, so that approvers get their requests together, even if the job does not wait.
  const signatures = signers.map((signer) => signer.sign(type, content.copy(), [], fileSha256));
  await Promise.allSettled(signatures);
  const packets = await Promise.all(signatures);
  const isArmored = isClear || settings.flag('armor');
  const block = isArmored ? Buffer.from(armor('SIGNATURE', packets)) : writePackets(packets);
  const created = signers.map(({ publicKey }) => {
    const issuer = fingerprint(publicKey).toString('hex').toUpperCase();
    return `[GNUPG:] SIG_CREATED ${isClear ? 'C' : 'D'} ${publicKey.body[5]} ${HASH_IDS[hash]} 0${type} ${time} ${issuer}\n`;
  });
  return {
    output: text?.signedWith(block) ?? block,
    // Older git finds SIG_CREATED only after a line break.
    status: `[GNUPG:] BEGIN_SIGNING H${HASH_IDS[hash]}\n${created.join('')}`,
  };
}
