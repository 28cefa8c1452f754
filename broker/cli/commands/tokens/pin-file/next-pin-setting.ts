/** Adds a token's `next_pin` to lastmile.yaml and removes it again, without activating anybody else's edit. */

import { hash } from 'node:crypto';
import { realpathSync } from 'node:fs';
import { relative, resolve } from 'node:path';
import type { TokenConfig } from '../../../../../hsm-adapters/adapter.ts';
import { removeYamlKey, setYamlValue } from '../../../../../policy/source/edit.ts';
import { lastmile } from '../../../../base/command-hint.ts';
import { decodeForEditing } from '../../../../base/decode.ts';
import { messageOf } from '../../../../base/unknown.ts';
import type { ControlClient } from '../../../../client/control-client.ts';
import { LastmileError } from '../../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { replaceFile } from '../../../../common/fs/replace-file.ts';
import type { Deployment } from '../../../broker-files/deployment.ts';
import { asAuthor } from '../../../broker-files/policy-edit.ts';
import type { CliContext } from '../../../shared/context.ts';
import { whileSelfTestsProgress } from '../../../shared/self-test-progress.ts';
import type { PinFiles } from './pin-files.ts';
import { refusal } from './refusals.ts';

interface Caller {
  readonly context: CliContext;
  readonly client: ControlClient;
}

export class NextPinSetting {
  readonly #caller: Caller;
  readonly #file: string;
  readonly #token: string;
  readonly #with: Buffer;
  readonly #without: Buffer;
  #onDisk: Buffer;

  /** @throws CliError if the token has another `next_pin`, or if the setting cannot be added and removed */
  constructor(caller: Caller, { config, configBytes }: Deployment, token: TokenConfig, files: PinFiles) {
    const { name, nextPin } = token;
    const value = settingFor(files.staged, config.directory);
    const isOwn = nextPin?.kind === 'file' && nextPin.path === resolve(config.directory, value);
    if (nextPin !== undefined && !(isOwn && files.isStaged)) {
      throw refusal(name, 'it has a `next_pin` in lastmile.yaml: finish that change, or remove the setting');
    }
    this.#caller = caller;
    this.#file = config.file;
    this.#token = name;
    this.#onDisk = configBytes ?? Buffer.alloc(0);
    const path = ['tokens', config.tokens.indexOf(token), 'next_pin'];
    const text = decodeForEditing(this.#onDisk, config.file);
    try {
      const added = isOwn ? text : setYamlValue(text, path, { file: value });
      const removed = removeYamlKey(added, path);
      this.#with = isOwn ? this.#onDisk : Buffer.from(added);
      this.#without = isOwn ? Buffer.from(removed) : this.#onDisk;
    } catch (error) {
      throw refusal(name, `${config.file}: ${messageOf(error)}`);
    }
  }

  /** @throws CliError if a reload would apply anything but this setting */
  async requireNoOtherEdits(): Promise<void> {
    if (await this.#isActive(this.#without)) return;
    if (await this.#isActive(this.#with)) return;
    throw new CliError(
      EXIT.failed,
      `nothing is changed for token ${this.#token}: ${this.#file} has edits that are not active`,
      { advice: `review them with ${lastmile`config diff`}, apply or undo them, and repeat this command` },
    );
  }

  add(): Promise<void> {
    return this.#apply(this.#with);
  }

  remove(): Promise<void> {
    return this.#apply(this.#without);
  }

  async #isActive(content: Buffer): Promise<boolean> {
    const { changes } = await this.#caller.client.admin('DiffConfiguration', { file: this.#file, content });
    return changes.length === 0;
  }

  async #apply(content: Buffer): Promise<void> {
    const before = this.#onDisk;
    if (before.equals(content) && (await this.#isActive(content))) return;
    await asAuthor(this.#caller, { before, after: content, isConfig: true }, async () => {
      await this.#write(content);
      try {
        await this.#reload(content);
      } catch (error) {
        // A restart would apply the edit that the broker has rejected.
        if (error instanceof LastmileError && error.performed === 'no') await this.#write(before);
        throw error;
      }
    });
  }

  async #reload(content: Buffer): Promise<void> {
    const { client } = this.#caller;
    const { sha256 } = await whileSelfTestsProgress(client, () => client.admin('ReloadConfiguration', {}));
    if (sha256 === hash('sha256', content)) return;
    throw new CliError(EXIT.failed, `${this.#file} was updated, but the broker loaded other content`);
  }

  async #write(content: Buffer): Promise<void> {
    if (content.equals(this.#onDisk)) return;
    if (!(await replaceFile(this.#file, content, { expected: this.#onDisk }))) {
      throw new CliError(EXIT.failed, `${this.#file} changed while this command ran`);
    }
    this.#onDisk = content;
  }
}

/** Prefers a relative path, because a broker in a container may have the instance directory elsewhere. */
function settingFor(staged: string, directory: string): string {
  const path = relative(realpathSync(directory), staged);
  return path.startsWith('../') ? staged : `./${path}`;
}
