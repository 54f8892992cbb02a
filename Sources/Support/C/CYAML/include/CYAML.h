// libyaml, which reads configuration files.
#pragma once

#include <yaml.h>
