/** Turns the refusals that further options overcome into the command to run next. */

import type { Command } from 'commander';
import { type CommandOptions, shellWord, withOptions } from '../../../base/command-hint.ts';
import { AesV3Error, RewrapError } from '../../../client/envelope/envelope.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { causeOf } from '../../../proto/causes.ts';
import type { ReEncryptFlags } from './re-encrypt-context.ts';

export class MissingOptions {
  #needsNewDataKey = false;
  #hasAesV3 = false;
  #wasDenied = false;

  /** Notes the failure of one file or record, and returns the error to report for it. */
  note(error: unknown): unknown {
    if (error instanceof AesV3Error) {
      this.#hasAesV3 = true;
      return new CliError(EXIT.failed, error.message);
    }
    if (error instanceof RewrapError) {
      this.#needsNewDataKey = true;
      return new CliError(EXIT.failed, error.message);
    }
    if (error instanceof LastmileError && causeOf(error) === 'data-key-exposed') {
      this.#needsNewDataKey = true;
      return new CliError(EXIT.failed, `${error.reason}: ${error.message}`);
    }
    if (error instanceof LastmileError && error.reason === 'POLICY_DENIED') this.#wasDenied = true;
    return error;
  }

  /** Gives each remedy its own command, so that replacing stolen data keys does not also accept forgeries. */
  advice(command: Command, flags: ReEncryptFlags & { readonly records?: boolean }): string[] {
    const input = flags.records === true ? ', with the same input' : '';
    const advice: string[] = [];
    if (this.#needsNewDataKey) {
      advice.push(`replace the data keys${input}: ${repeated(command, { 'new-data-key': true })}`);
    }
    if (this.#hasAesV3) {
      const options = { 'new-data-key': flags.newDataKey !== true, 'allow-aes-envelope-v3': true };
      advice.push(
        `if you stored these envelopes of version 3, convert them${input}: ${repeated(command, options)}`,
      );
    }
    if (this.#wasDenied) {
      const needed = flags.newDataKey === true ? 're-encrypt, decrypt and generate-data-key' : 're-encrypt';
      advice.push(`name the data's workload with --as PROFILE; its rules must allow ${needed}`);
    }
    return advice;
  }
}

/** Formats the command as it was typed, with further options. */
function repeated({ parent }: Command, options: CommandOptions): string {
  const words = (parent as Command & { readonly rawArgs: readonly string[] }).rawArgs;
  return `\`${withOptions(`lastmile ${words.map(shellWord).join(' ')}`, options)}\``;
}
