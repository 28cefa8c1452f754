/** Holds what the files or records of one `re-encrypt` command share. */

import { isRsaEncryption } from '../../../../hsm-adapters/algorithms.ts';
import { lastmile } from '../../../base/command-hint.ts';
import type { DecryptInput, LastmileClient } from '../../../client/client.ts';
import { DATA_KEY_BYTES, type EnvelopeHeader, isSalted } from '../../../client/envelope/envelope.ts';
import { parseCiphertext, TAG_BYTES } from '../../../keys/ciphertext.ts';
import { KeyVersions } from '../../input/data-key-versions.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable, write } from '../../shared/output.ts';
import { MissingOptions } from './missing-options.ts';
import type { ReEncryptFlags } from './re-encrypt-context.ts';

export type StoredInput = DecryptInput & { readonly associatedData: Uint8Array };

export class ReEncryptRun<Flags extends ReEncryptFlags = ReEncryptFlags> {
  readonly context: CliContext;
  readonly client: LastmileClient;
  readonly flags: Flags;
  readonly versions: KeyVersions;
  readonly missingOptions = new MissingOptions();
  /** The keys for which the broker has rewrapped a data key of the active version. */
  readonly unexposedKeys = new Set<string>();
  readonly #warned = new Set<string>();

  constructor(context: CliContext, client: LastmileClient, flags: Flags) {
    this.context = context;
    this.client = client;
    this.flags = flags;
    this.versions = new KeyVersions(client);
  }

  /** Returns the version for a new data key under an AES key. Versions 2 and 4 both have a label. */
  aesVersionAfter(old: EnvelopeHeader | undefined): 2 | 4 {
    if (old !== undefined && isSalted(old.version)) return 4;
    return this.flags.envelopeVersion === '4' ? 4 : 2;
  }

  /** True if a thief may know data keys under the active version. Only the broker's answer to a rewrap can tell. */
  async mayBeExposed(key: string): Promise<boolean> {
    if (this.unexposedKeys.has(key)) return false;
    return (await this.versions.compromised(key)).length > 0;
  }

  /** Call it before a direct ciphertext is re-encrypted. Only its owner knows if it is the output of GenerateDataKey. */
  async warnIfDataKey(ciphertext: Uint8Array): Promise<void> {
    const parsed = parseCiphertext(ciphertext);
    if (parsed === undefined) return;
    const { algorithm, sealed, key, version } = parsed;
    const mayBeDataKey = isRsaEncryption(algorithm) || sealed.length === DATA_KEY_BYTES + TAG_BYTES;
    if (!mayBeDataKey) return;
    if (!(await this.versions.compromised(key)).includes(version)) return;
    const id = `${key}@${version}`;
    await this.warnOnce(
      `${printable(id)} is compromised, and a ciphertext that holds a program's data key keeps that exposed key: have the program replace it, then check ${lastmile`keys outstanding ${id}`}`,
    );
  }

  async warnOnce(warning: string): Promise<void> {
    if (this.#warned.has(warning)) return;
    this.#warned.add(warning);
    await write(this.context.stderr, `warning: ${warning}\n`);
  }
}
