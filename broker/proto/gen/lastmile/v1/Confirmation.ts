// Original file: broker/proto/lastmile/v1/common.proto

import type { UnconfirmedBroker as _lastmile_v1_UnconfirmedBroker, UnconfirmedBroker__Output as _lastmile_v1_UnconfirmedBroker__Output } from '../../lastmile/v1/UnconfirmedBroker.ts';

export interface Confirmation {
  'confirmed'?: (string)[];
  'unconfirmed'?: (_lastmile_v1_UnconfirmedBroker)[];
  'takesAway'?: (boolean);
  'unsent'?: (string);
}

export interface Confirmation__Output {
  'confirmed': (string)[];
  'unconfirmed': (_lastmile_v1_UnconfirmedBroker__Output)[];
  'takesAway': (boolean);
  'unsent': (string);
}
