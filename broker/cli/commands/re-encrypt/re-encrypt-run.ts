/** Holds what the files or records of one `re-encrypt` command share. */

import { isRsaEncryption } from '../../../../hsm-adapters/algorithms.ts';
import type { DecryptInput, LastmileClient } from '../../../client/client.ts';
import { DATA_KEY_BYTES, type EnvelopeHeader } from '../../../client/envelope/envelope.ts';
import { EnvelopeError } from '../../../client/envelope/frames.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { type Ciphertext, parseCiphertext, TAG_BYTES } from '../../../keys/ciphertext.ts';
import { KeyVersions } from '../../input/data-key-versions.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable, write } from '../../shared/output.ts';
import type { ReEncryptFlags } from './re-encrypt-context.ts';

export type StoredInput = DecryptInput & { readonly associatedData: Uint8Array };

export class ReEncryptRun<Flags extends ReEncryptFlags = ReEncryptFlags> {
  readonly context: CliContext;
  readonly client: LastmileClient;
  readonly flags: Flags;
  readonly versions: KeyVersions;
  readonly #warned = new Set<string>();

  constructor(context: CliContext, client: LastmileClient, flags: Flags) {
    this.context = context;
    this.client = client;
    this.flags = flags;
    this.versions = new KeyVersions(client);
  }

  /** Returns the version for a new data key under an AES key. Versions 2 and 4 both have a label. */
  aesVersionAfter(old: EnvelopeHeader | undefined): 2 | 4 {
    if (old?.version === 4) return 4;
    return this.flags.envelopeVersion === '4' ? 4 : 2;
  }

  /** Call it before an envelope's rewrap. @throws EnvelopeError */
  async checkRewrap({ wrapped }: EnvelopeHeader): Promise<void> {
    const parsed = parseCiphertext(wrapped);
    if (parsed !== undefined && isRsaEncryption(parsed.algorithm)) await this.#checkStillRsa(parsed.key);
    await this.#warnIfCompromised(
      parsed,
      'a rewrapped envelope keeps its exposed data key, which still reads and forges it: repeat the command with --new-data-key',
    );
  }

  /** Call it before a direct ciphertext is re-encrypted, which may be the output of GenerateDataKey. */
  async warnIfDataKey(ciphertext: Uint8Array): Promise<void> {
    const parsed = parseCiphertext(ciphertext);
    const mayBeDataKey =
      isRsaEncryption(parsed?.algorithm) || parsed?.sealed.length === DATA_KEY_BYTES + TAG_BYTES;
    if (!mayBeDataKey) return;
    await this.#warnIfCompromised(
      parsed,
      "a ciphertext that holds a program's data key keeps that exposed key: have the program replace it",
    );
  }

  /** ReEncrypt cannot add a label, so a rewrap from RSA to AES gives what `refuseAesEnvelopeV3` rejects. */
  async #checkStillRsa(key: string): Promise<void> {
    if (await this.versions.isRsa(key)) return;
    const problem = `${printable(key)} has no active RSA version, and a rewrap leaves an envelope of version 3 under an AES key: repeat the command with --new-data-key`;
    if (this.flags.refuseAesEnvelopeV3 === true) throw new EnvelopeError(problem);
    await this.warnOnce(problem);
  }

  async #warnIfCompromised(parsed: Ciphertext | undefined, problem: string): Promise<void> {
    if (parsed === undefined) return;
    if (!(await this.versions.isCompromised(parsed.key, parsed.version))) return;
    const id = `${parsed.key}@${parsed.version}`;
    await this.warnOnce(
      `${printable(id)} is compromised, and ${problem}, then check ${lastmile`keys outstanding ${id}`}`,
    );
  }

  async warnOnce(warning: string): Promise<void> {
    if (this.#warned.has(warning)) return;
    this.#warned.add(warning);
    await write(this.context.stderr, `warning: ${warning}\n`);
  }
}
