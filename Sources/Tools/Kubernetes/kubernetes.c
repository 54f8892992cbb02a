// Embeds the templates. The build tracks embedded files as it tracks headers.
#include "Kubernetes.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

const unsigned char *a2_kubernetes_variables(void) {
    static const unsigned char text[] = {
#embed "variables.yaml" suffix(, 0)
    };
    return text;
}

const unsigned char *a2_kubernetes_objects(void) {
    static const unsigned char text[] = {
#embed "objects.yaml" suffix(, 0)
    };
    return text;
}

const unsigned char *a2_kubernetes_resize_hook(void) {
    static const unsigned char text[] = {
#embed "resize-hook.yaml" suffix(, 0)
    };
    return text;
}
