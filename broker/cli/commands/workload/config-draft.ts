/** Collects edits of the active lastmile.yaml, and recognises those of an interrupted run. */

import { existsSync } from 'node:fs';
import {
  removeYamlValues,
  replaceYamlValue,
  setYamlValue,
  type YamlPath,
} from '../../../../policy/source/edit.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { decodeForEditing } from '../../../base/decode.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { readBytesSync } from '../../../common/text/read-file.ts';
import { ConfigError, parseConfig } from '../../../server/config/config.ts';
import { refusedEditText } from '../../input/policy-file.ts';
import { type Instance, previousConfigFile } from './instance.ts';

interface ConfigDraft {
  /** The content of lastmile.yaml without the changes. */
  readonly active: Buffer;
  /** One line for each call of `set`, `replace` or `remove`. */
  readonly changes: readonly string[];
  set(path: YamlPath, value: unknown): void;
  /** Unlike `set`, this can replace a list, but may reformat the file. */
  replace(path: YamlPath, value: unknown): void;
  remove(path: YamlPath): void;
  /** Returns the content with the changes. @throws CliError if it is invalid, or the file has other edits */
  finish(): Buffer;
}

/** @throws CliError if the file has edits that a reload would activate along with the draft */
export async function draftConfig(instance: Instance): Promise<ConfigDraft> {
  const { client, config, configBytes, overlay, remote } = instance;
  const { file } = config;
  if (configBytes === undefined) {
    throw new CliError(
      EXIT.failed,
      `this change depends on the broker's settings, and ${file} is not a current copy of them`,
      {
        advice: `run the command on the broker's host; or copy ${remote?.config} from there into a directory with your client profile, and select that with --instance`,
      },
    );
  }
  const isActive = async (content: Buffer): Promise<boolean> =>
    (await client.admin('DiffConfiguration', { file, content })).changes.length === 0;
  const notActive = new CliError(
    EXIT.failed,
    `${file} has edits that are not active, so nothing was changed`,
    {
      advice: `review them with ${lastmile`config diff`}, then reload or restart the broker`,
    },
  );
  const previous = previousConfigFile(file);
  // No command activates the edits in an overlay, so they may stay.
  const isResumed = !overlay && existsSync(previous) && !(await isActive(configBytes));
  const active = isResumed ? readBytesSync(previous) : configBytes;
  if (!overlay && !(await isActive(active))) throw notActive;
  let text = decodeForEditing(active, file);
  const changes: string[] = [];
  return {
    active,
    changes,
    set(path, value) {
      text = setYamlValue(text, path, value);
      changes.push(`${path.join('.').replace(/\.(\d+)/g, '[$1]')}: ${JSON.stringify(value)}`);
    },
    replace(path, value) {
      text = replaceYamlValue(text, path, value);
      changes.push(`${path.join('.')}: ${JSON.stringify(value)}`);
    },
    remove(path) {
      text = removeYamlValues(text, [path]);
      changes.push(`remove ${path.join('.')}`);
    },
    finish() {
      const content = Buffer.from(text);
      if (isResumed && !content.equals(configBytes)) throw notActive;
      checkedEdit(file, () => parseConfig(content, { file }));
      return content;
    },
  };
}

/** Parses an edited lastmile.yaml. @throws CliError that blames the edit, and not the file */
export function checkedEdit<T>(file: string, parse: () => T): T {
  try {
    return parse();
  } catch (cause) {
    if (!(cause instanceof ConfigError)) throw cause;
    throw new CliError(EXIT.usage, refusedEditText(file, cause.issues), { cause });
  }
}
