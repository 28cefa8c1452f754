/** Load this with `--import` to plant the bug that `LASTMILE_PLANTED_BUG` names. It changes no file. */

import { registerHooks } from 'node:module';
import { CATALOGUE, withBug } from './catalogue.ts';

const bug = CATALOGUE[process.env['LASTMILE_PLANTED_BUG']];
if (bug === undefined)
  throw new Error(`set LASTMILE_PLANTED_BUG to one of: ${Object.keys(CATALOGUE).join(', ')}`);
const target = new URL(`../../../${bug.file}`, import.meta.url).href;

registerHooks({
  load(url, context, next) {
    const loaded = next(url, context);
    return url === target ? { ...loaded, source: withBug(String(loaded.source), bug) } : loaded;
  },
});
