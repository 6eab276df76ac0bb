# SPDX-License-Identifier: BSD-3-Clause
repo:
  namespace: capstan
  api: v2.0
