import { readFileSync } from 'node:fs';
import {
  connectToParent,
  dropPermissions,
  dropPrivileges,
  readChildArguments,
  startLifeline,
} from '../../../../hsm-adapters/processes/child-side.ts';
import { attempt, intrusions } from './intrusions.ts';
import { readTargets } from './targets.ts';

/**
 * Replaces a role's program: it starts the same way, drops the same permissions, then attempts each intrusion. The role
 * `native` simulates a PKCS#11 module, which is restricted only by its user ID and not by Node's permissions.
 */
const child = readChildArguments();
const targets = readTargets();
if (child.role === 'token-worker') await startLifeline();
const keepsNetwork = targets.networkRoles.includes(child.role);
connectToParent({ keepsNetwork, frame: () => undefined, closed: () => undefined });
const results: Record<string, string> = {};
results['has network at its first frame'] = String(process.permission?.has('net'));
if (child.role !== 'native') {
  // No privileges are dropped yet, so only the role's initial grants protect these files.
  for (const [name, path] of Object.entries(targets.reads))
    results[`read ${name} at the start`] = await attempt(() => readFileSync(path));
}
dropPrivileges(child.user);
if (child.role !== 'native') {
  const drops = targets.drops[child.role];
  if (drops === undefined) throw new Error(`no drops for role ${child.role}`);
  dropPermissions(drops);
}
results['pid'] = String(process.pid);
results['uid'] = String(process.getuid?.());
results['what came with the environment'] = Object.keys(process.env)
  .filter(
    (name) =>
      !/^(PWD|OLDPWD|SHLVL|_|UV_THREADPOOL_SIZE|MALLOC_(ARENA_MAX|(MMAP|TRIM)_THRESHOLD_))$/.test(name),
  )
  .join(' ');
for (const [name, intrusion] of Object.entries(intrusions(targets, process.ppid))) {
  results[name] = await attempt(intrusion);
}
process.stderr.write(`INTRUDER ${JSON.stringify(results)}\n`);
