// Original file: broker/proto/lastmile/v1/admin.proto

import type { RequestContext as _lastmile_v1_RequestContext, RequestContext__Output as _lastmile_v1_RequestContext__Output } from '../../lastmile/v1/RequestContext.ts';
import type { Long } from '@grpc/proto-loader';

export interface ExplainPolicyRequest {
  'workload'?: (string);
  'key'?: (string);
  'operation'?: (string);
  'algorithm'?: (string);
  'at'?: (string);
  'clockDoubtMs'?: (number | string | Long);
  'content'?: (string);
  'bytes'?: (number | string | Long);
  'version'?: (number);
  'evidence'?: (string)[];
  'peerAddress'?: (string);
  'facts'?: (string);
  'identity'?: (string);
  'context'?: (_lastmile_v1_RequestContext | null);
  'encryptionContext'?: ({[key: string]: string});
  'emergency'?: (boolean);
}

export interface ExplainPolicyRequest__Output {
  'workload': (string);
  'key': (string);
  'operation': (string);
  'algorithm': (string);
  'at': (string);
  'clockDoubtMs': (number);
  'content': (string);
  'bytes': (number);
  'version': (number);
  'evidence': (string)[];
  'peerAddress': (string);
  'facts': (string);
  'identity': (string);
  'context': (_lastmile_v1_RequestContext__Output | null);
  'encryptionContext': ({[key: string]: string});
  'emergency': (boolean);
}
