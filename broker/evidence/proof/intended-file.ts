/** Tells the file that a gate means to deploy from other approved files: an earlier release, or a renamed build. */

import { boundNames } from '../../approvals/request/verified-claims.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { ApprovedFile, Release } from './gate.ts';
import { listedNamesFor } from './listed-names.ts';

/** Matches the claims that change from one release to the next, unlike `repository`. */
const RELEASE_CLAIM = /(?:^|[:_])(?:ref|tag|sha|commit|run_id|pipeline_id)$/;

/** @throws CliError with exit code 2 if the votes say which release this is, and `claims` do not ask */
export function requireReleaseClaim({ request }: ApprovedFile, claims: Release['claims']): void {
  const bound = boundNames(request.bound);
  const known = bound.filter((name) => RELEASE_CLAIM.test(name));
  const identifying = known.length > 0 ? known : bound;
  if (identifying.length === 0) return;
  if (claims.some(([name]) => identifying.includes(name))) return;
  throw new CliError(EXIT.usage, 'no --claim says which release you expect, so an older one would pass too', {
    advice: `give --claim NAME=VALUE for ${identifying.join(' or ')}, with a value that does not come from the download; or accept every approved release with --any-release`,
  });
}

/** Returns why the approved content may not be deployed as `path`. Votes on a single file give it no name. */
export function nameProblem({ manifest, names }: ApprovedFile, path: string): string | undefined {
  if (manifest === undefined) return undefined;
  const meant = listedNamesFor(path, manifest.names);
  const others = meant.filter((name) => !names.includes(name));
  if (meant.length > 0 && others.length === 0) return undefined;
  const listed = `its content is listed as \`${names[0]}\``;
  if (others.length === meant.length) return `${listed}, not under this name`;
  return `${listed}, but this path could also stand for \`${others[0]}\`: keep the listed directories`;
}
