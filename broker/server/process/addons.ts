/** Builds the add-ons that npm left missing or out of date, for a broker that was started without the launcher. */

import { cpSync, existsSync, readdirSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename, join } from 'node:path';
import { entryUrl, treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import { shellPath } from '../../base/command-hint.ts';
import { messageOf } from '../../base/unknown.ts';
import { EXIT } from '../../common/errors/cli-error.ts';
import { patternOf, statePath } from '../../common/state-files/names.ts';
import { STATE_FILES } from '../../common/state-files/table.ts';
import { createLog } from '../../common/telemetry/log.ts';

const BUILDER = 'deploy/launcher/addon.cjs';
const COPY_NAME = patternOf(STATE_FILES.addonBuild.name);
const NOT_COPIED = /^(\.git|\.lastmile.*)$/;

/** The exports of `BUILDER`. */
interface Builder {
  readonly NotWritableError: new () => Error;
  areAddonsBuilt(root: string): boolean;
  ensureAddon(): void;
  pkcs11jsIn(project: string): string;
}

const builderOf = (root: string): Builder => createRequire(import.meta.url)(join(root, BUILDER));

/** Returns the program to run instead of this one, if any. Exits if the add-ons cannot be built. */
export function prepareAddons(): URL | undefined {
  const root = treeRoot();
  const [stateDirectory] = process.env['STATE_DIRECTORY']?.split(':') ?? [];
  const build = `sudo ${shellPath(process.execPath)} ${shellPath(join(root, BUILDER))}`;
  try {
    const tree = treeWithAddons(root, stateDirectory);
    if (tree === root) return undefined;
    createLog()('warn', 'the installation lacks its add-ons, so each start builds them in a copy', {
      copy: tree,
      fix: build,
    });
    return entryUrl('broker/main', tree);
  } catch (error) {
    createLog()('error', 'the broker cannot start without its add-ons', {
      why: messageOf(error),
      fix: build,
    });
    process.exit(EXIT.notBuilt);
  }
}

/**
 * Returns the tree to run. That is `root`, unless it needs add-ons and is read-only, as under `ProtectSystem=strict`.
 * Then it is a copy in the unit's state directory, which lasts as long as this process.
 * @throws Error with the command that fixes the installation
 */
function treeWithAddons(root: string, stateDirectory: string | undefined): string {
  if (!existsSync(join(root, BUILDER))) return root;
  const builder = builderOf(root);
  if (builder.areAddonsBuilt(root)) return root;
  // Token workers load these files as other users.
  const umask = process.umask(0o022);
  try {
    builder.ensureAddon();
    return root;
  } catch (error) {
    if (!(error instanceof builder.NotWritableError) || stateDirectory === undefined) throw error;
    const copy = copyTree(root, builder.pkcs11jsIn(root), stateDirectory);
    builderOf(copy).ensureAddon();
    return copy;
  } finally {
    process.umask(umask);
  }
}

function copyTree(root: string, pkcs11js: string, stateDirectory: string): string {
  removeAbandonedCopies(stateDirectory);
  const copy = statePath(stateDirectory, 'addonBuild', process.pid);
  process.once('exit', () => rmSync(copy, { recursive: true, force: true }));
  const filter = (path: string): boolean => path !== pkcs11js && !NOT_COPIED.test(basename(path));
  cpSync(root, copy, { recursive: true, verbatimSymlinks: true, filter });
  cpSync(pkcs11js, join(copy, 'node_modules/pkcs11js'), { recursive: true });
  return copy;
}

/** Keeps the copies of other brokers, which run during an upgrade. */
function removeAbandonedCopies(stateDirectory: string): void {
  for (const name of readdirSync(stateDirectory)) {
    const [, pid] = COPY_NAME.exec(name) ?? [];
    if (pid === undefined) continue;
    if (Number(pid) !== process.pid && existsSync(`/proc/${pid}`)) continue;
    rmSync(join(stateDirectory, name), { recursive: true, force: true });
  }
}
