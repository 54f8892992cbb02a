// The Helm templates of this folder, embedded in the binary. Each is terminated by NUL.
#pragma once

const unsigned char *_Nonnull a2_kubernetes_variables(void);
// `KubernetesManifest` also fills this one in without Helm, so it may use only what that type understands.
const unsigned char *_Nonnull a2_kubernetes_objects(void);
const unsigned char *_Nonnull a2_kubernetes_resize_hook(void);
