// The same as cursus_consumer.hpp, which defines `std::hash<cursus::topic_partition>`.

#pragma once

#include "cursus_consumer.hpp"
