/** Names releases by their distance from this build, so that tests of the window hold for every version. */

import { VERSION } from '../../../broker/common/telemetry/version.ts';

/** -1 is the previous release, and 1 the next. */
export function releaseAway(distance: number): string {
  const [major, minor] = VERSION.split('.');
  return `${major}.${Number(minor) + distance}.0`;
}
