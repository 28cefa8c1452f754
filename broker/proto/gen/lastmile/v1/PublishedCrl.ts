// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface PublishedCrl {
  'url'?: (string);
  'key'?: (string);
  'version'?: (number);
  'authorityKeyId'?: (string);
  'number'?: (number | string | Long);
  'revoked'?: (number | string | Long);
  'nextUpdate'?: (string);
  'isServed'?: (boolean);
  'problem'?: (string);
}

export interface PublishedCrl__Output {
  'url': (string);
  'key': (string);
  'version': (number);
  'authorityKeyId': (string);
  'number': (number);
  'revoked': (number);
  'nextUpdate': (string);
  'isServed': (boolean);
  'problem': (string);
}
