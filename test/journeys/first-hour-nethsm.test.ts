import { NetHsm } from './devices/nethsm.ts';
import { CURVES, firstHour, RSA } from './first-hour.ts';

firstHour(new NetHsm(), { creates: CURVES, imports: [...CURVES, ...RSA], asIs: ['RS256', 'RS384', 'RS512'] });
