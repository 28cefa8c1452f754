// Original file: broker/proto/lastmile/v1/common.proto

import type { Long } from '@grpc/proto-loader';

export interface UnconfirmedBroker {
  'origin'?: (string);
  'state'?: (string);
  'mayGoOnSeconds'?: (number | string | Long);
  '_mayGoOnSeconds'?: "mayGoOnSeconds";
}

export interface UnconfirmedBroker__Output {
  'origin': (string);
  'state': (string);
  'mayGoOnSeconds'?: (number);
  '_mayGoOnSeconds'?: "mayGoOnSeconds";
}
