/** Runs `lastmile` a week in the past, so that the instance's keys and first entries precede the synthetic week. */

import { MAIN } from '../../fakes/instance/instance.ts';
import { backdate } from './backdate.ts';

backdate();
await import(MAIN);
